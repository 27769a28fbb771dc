// Programs that save and load states on Node.js or on Bun.
import { execFile } from 'node:child_process'
import { pathToFileURL } from 'node:url'
import { promisify } from 'node:util'

/** Runs code on a store in another process, and returns its result. `entry` is the package's main file, and `bun` a command. */
export async function runProgram({ entry, bun }, runtime, path, code) {
  const program = `const { Store } = await import(${JSON.stringify(pathToFileURL(entry))})
    const store = await Store.open(${JSON.stringify(path)})
    const warnings = []
    process.on('warning', ({ code }) => warnings.push(code))
    const warned = () => new Promise((resolve) => setImmediate(resolve, warnings))
    const list = { name: 'list', revision: 1, snapshotEvery: 1, initial: () => [], apply: (all, event) => [...all, event.payload] }
    const add = (entity, ...payloads) => store.append(payloads.map((payload) => ({ entity, fact: 'added', payload })))
    const failure = ({ code, unreadableStates }) => ({ code, unreadableStates })
    const load = (entity, options) => store.load(list, entity, options).then(({ state }) => state, failure)
    const project = (options) => {
      const projection = store.project(list, { entity: { prefix: 'item:' }, clock: { from: new Date(0) } }, options)
      return projection.upTo().catch(failure).finally(() => projection.close())
    }
    console.log(JSON.stringify((await (async () => { ${code} })()) ?? null))
    await store.close()`
  const [command, ...flags] =
    runtime === 'bun' ? [bun, '--no-install'] : [process.execPath, '--input-type=module']
  const env = { ...process.env, DO_NOT_TRACK: '1' }
  const { stdout } = await promisify(execFile)(command, [...flags, '-e', program], { env })
  return JSON.parse(stdout)
}

/** Leaves a snapshot and a projection as the only records of two events. */
export const EXPIRE = `await add('item:1', 'a', 'b', 'c')
  await store.snapshots.save('item:1', { name: 'list', metadata: new Set([1]), ...(await store.load(list, 'item:1')) })
  await project()
  await store.retention.set({ name: 'items', match: { entity: { prefix: 'item:' } }, behindSnapshot: 'list' })
  await add('other:1', 'x')
  return store.stream('item:1').count()`
export const TWO_PEOPLE = `await add('item:1', 'ada@example.org', 'kept'); await add('item:2', 'bob@example.org')
  await load('item:1'); await load('item:2'); await project()`
