// Stores for tests, which are closed and removed when the test ends.
import { mkdtempSync, realpathSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, test } from 'vitest'
import { type RecordedEvent, Store, type StoreOptions } from '../../index.js'
import type { WriterContext } from '../../src/core/context.js'
import { serveOptions } from '../../src/server/program/options.js'
import { contextOf } from '../../src/store.js'
import { folders, stores } from './cleanup.js'

/** On macOS the system's path leads through a symbolic link, and on Windows it may have short names like `USER~1`. */
const TEMPORARY = realpathSync.native(tmpdir())

export function temporaryFolder(): string {
  const folder = mkdtempSync(join(TEMPORARY, 'tetralog-test-'))
  folders.add(folder)
  return folder
}

/** Set in the projects `shared` and `connected` of vitest.config.ts, whose tests reach their stores over RPC. */
export const WAY = process.env.TETRALOG_WAY as 'shared' | 'connected' | undefined

const leftOut: unknown = Object.assign(() => {}, { each: () => () => {} })
/** A test of what only a store with its files can do, such as `backup()` and `appendSync()`. */
export const testWithFiles = (WAY === 'connected' ? leftOut : test) as typeof test
/** A test that reaches into the writer. */
export const testOfWriter = (WAY === undefined ? test : leftOut) as typeof test

/** Lets a store on disk use a vault that is in memory or on a test's server, which is quicker. */
export function withQuickVault<O extends { readonly encryption?: unknown } | undefined>(
  options: O,
): O {
  const encryption = options?.encryption as { readonly vault?: unknown } | undefined
  const { vault } = encryption ?? {}
  if (!(vault instanceof Store) || contextOf(vault, 'test').path !== undefined) return options
  return { ...options, encryption: { vaultIsBackedUp: true, ...encryption } } as O
}

export async function openStore(path: string | URL, given?: StoreOptions): Promise<Store> {
  const options = withQuickVault(given)
  if (WAY === 'shared' && !options?.readOnly)
    return keep(await Store.open(path, { ...options, shared: true }))
  return keep(await inWay(await Store.open(path, options), options))
}

export async function memoryStore(options?: { maxPayloadBytes?: number }): Promise<Store> {
  if (WAY === 'shared') return openStore(temporaryFolder(), { ...options, durability: 'none' })
  return keep(await inWay(await Store.memory(options)))
}

/** Gives a client of a store, whose `close()` closes both. The server runs in this thread, which saves starting one. */
async function inWay(
  store: Store,
  { formerly, upcast, schemas, encryption }: StoreOptions = {},
): Promise<Store> {
  if (WAY !== 'connected') return store
  const { listen } = await import('../../src/server/listen.js')
  const server = await listen(keep(store), serveOptions({ host: '127.0.0.1', port: 0 }))
  const client = await Store.connect(server.url, {
    token: server.token,
    formerly,
    upcast,
    schemas,
    encryption,
  })
  const closeClient = client.close.bind(client)
  let closing: Promise<void> | undefined
  client.close = () => {
    closing ??= closeClient().finally(() => server.close().finally(() => store.close()))
    return closing
  }
  return client
}

/** Gives the parts of a store that writes in this thread. */
export const embeddedContextOf = (store: Store) => contextOf(store, 'test') as WriterContext

function keep(store: Store): Store {
  stores.add(store)
  return store
}

/** Runs the same tests for a store on disk and for one in memory. */
export function onEachBackend(tests: (make: () => Promise<Store>) => void): void {
  describe('on disk', () => tests(() => openStore(temporaryFolder(), { durability: 'none' })))
  if (WAY === undefined) describe('in memory', () => tests(() => memoryStore()))
}

export const positions = (events: readonly { position: number }[]): number[] =>
  events.map(({ position }) => position)

export const versions = (events: readonly RecordedEvent[]): number[] =>
  events.map(({ version }) => version)

export const facts = (events: readonly RecordedEvent[]): string[] => events.map(({ fact }) => fact)

/** Makes a number of events of one entity, with facts f0, f1 and so on. */
export function eventsOf(entity: string, count: number, first = 0) {
  return Array.from({ length: count }, (_, i) => ({ entity, fact: `f${first + i}` }))
}
