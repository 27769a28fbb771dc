declare function load(): [
  typeof import('@nats-io/transport-node'),
  typeof import('@nats-io/jetstream'),
]
export = load
