// This file is CommonJS for the same reason as pg.cjs.
module.exports = () => [require('@nats-io/transport-node'), require('@nats-io/jetstream')]
