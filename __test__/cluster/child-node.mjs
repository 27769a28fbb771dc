// A node in a process of its own. Its parent has the journal, and sends it functions to run.
import { Store } from '../../dist/index.js'

const { isWatched, ...given } = JSON.parse(process.argv[2])
const [open, watchers, warnings] = [new Map(), new Set(), []]
let calls = 0

const ask =
  (method) =>
  (...args) =>
    new Promise((resolve, reject) => {
      open.set(++calls, { resolve, reject })
      process.send({ id: calls, method, args })
    })

const journal = {
  ...Object.fromEntries(['put', 'read', 'last', 'prune'].map((name) => [name, ask(name)])),
  close: async () => {},
  ...(isWatched && {
    watch(wake) {
      watchers.add(wake)
      return () => watchers.delete(wake)
    },
  }),
}
const scope = { Store, journal, given, warnings, store: undefined }
const AsyncFunction = (async () => {}).constructor

async function run({ id, source }) {
  try {
    const value = await new AsyncFunction('scope', `with (scope) { ${source} }`)(scope)
    process.send({ id, value })
  } catch (error) {
    process.send({ id, error: { ...error, message: error.message, stack: error.stack } })
  }
}

process.on('warning', ({ code, message }) => warnings.push({ code, message }))
process.on('disconnect', () => process.kill(process.pid, 'SIGKILL'))
process.on('message', (message) => {
  if (message === 'wake') for (const wake of watchers) wake()
  else if (message.source !== undefined) void run(message)
  else {
    const { resolve, reject } = open.get(message.id)
    open.delete(message.id)
    if (message.error === undefined) resolve(message.value)
    else reject(new Error(message.error))
  }
})
