// Short lives: a program that opens a store for one append, and a test with a store in memory.
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { Store } from 'tetralog'
import { given } from 'tetralog/testing'
import type { DatabaseClass } from '../../contenders/sqlite.js'
import { inProject } from '../../options.js'
import { control, ours, type Row, rival, rowOf } from '../row.js'
import { scaled } from '../scale.js'
import { peer, type Setting } from '../setting.js'
import { added, cart, decide, itemOf, type Shop, shopOn } from '../shop.js'
import { emmettShop } from '../stores/emmett.js'
import { SqliteShop } from '../stores/sqlite.js'
import { check, durationOf, rateOf, times } from '../timing.js'
import { filledSqlite, filledStore } from './maintenance.js'

/** The text of a program, and the folder from which it imports. */
type Program = readonly [source: string, folder: string]

const PRINT_MEMORY = 'console.log(process.memoryUsage.rss())'

async function withTetralog(setting: Setting): Promise<Program> {
  const path = setting.newPath()
  await (await filledStore(setting)).backup(path)
  const source = `import { Store } from 'tetralog'
    const store = await Store.open(${JSON.stringify(path)})
    await store.append({ entity: 'cart:1', fact: 'added', payload: {} })
    await store.latest('cart:2')
    ${PRINT_MEMORY}
    await store.close()`
  return [source, '.']
}

async function withSqlite(setting: Setting): Promise<Program> {
  const path = setting.newPath()
  await (await filledSqlite(setting)).backup(path)
  const source = `import Database from 'better-sqlite3'
    const database = new Database(${JSON.stringify(path)})
    database.pragma('synchronous = FULL')
    database.prepare("INSERT INTO events VALUES (NULL, ?, 0, 'added', 0, '{}')").run(String(Math.random()))
    database.prepare("SELECT * FROM events WHERE entity = 'cart:2' ORDER BY version DESC").get()
    ${PRINT_MEMORY}
    database.close()`
  return [source, 'benchmark/peers']
}

/** Returns the program's resident memory in KiB. */
async function runProgram([source, folder]: Program): Promise<number> {
  const words = ['--input-type=module', '--eval', source]
  const { stdout } = await promisify(execFile)(process.execPath, words, { cwd: inProject(folder) })
  return Number(stdout) / 1024
}

const PROGRAMS = [
  ours(withTetralog),
  rival('SQLite', withSqlite, 'better-sqlite3'),
  control<Program>('an empty program', () => [PRINT_MEMORY, '.']),
]

function testRow(length: number): Row {
  const history = times(length, (n) => added('cart:1', n))
  const command = (store: Store) => store.execute(cart, 'cart:1', decide)
  const start = (store: Store) =>
    store.consume(
      'mails',
      { fact: 'placed' },
      ({ entity }, { append }) => append({ entity, fact: 'thanked' }),
      { from: 'start' },
    )
  async function testByHand(shop: Shop): Promise<void> {
    await shop.append(history)
    await shop.command('cart:1')
    check((await shop.read('cart:1')).length, length + 1)
  }
  async function onSqlite(): Promise<void> {
    const database = new (peer<DatabaseClass>('better-sqlite3'))(':memory:')
    await testByHand(new SqliteShop(database))
    database.close()
  }
  return rowOf<() => unknown>(
    `a test of a command after ${length} events, in memory`,
    'calls/s',
    [
      ours(
        () => () =>
          given(...history)
            .when(command)
            .appends({ fact: 'added', payload: itemOf(length) }),
      ),
      rival('SQLite', () => onSqlite, 'better-sqlite3'),
      control('Store.memory() alone', () => async () => {
        await using store = await Store.memory()
        await testByHand(shopOn(store))
      }),
      control("Emmett's array", async () => {
        const { getInMemoryEventStore } = await import('@event-driven-io/emmett')
        return () => testByHand(emmettShop(getInMemoryEventStore()))
      }),
      control(
        'with a consumer',
        () => () =>
          given(...history)
            .with({ start })
            .when({ entity: 'cart:1', fact: 'placed' })
            .appends({ fact: 'thanked' }),
      ),
    ],
    (test) => rateOf(test),
  )
}

export const startRows = (): Row[] => [
  rowOf('a program that opens, appends and closes', 'ms', PROGRAMS, (program) =>
    durationOf(() => runProgram(program)),
  ),
  rowOf('the memory of that program', 'KiB', PROGRAMS, (program) => () => runProgram(program)),
  testRow(scaled(3)),
]
