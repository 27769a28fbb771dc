// Nodes in the thread of a test, with a journal in memory.
import { cpSync, lstatSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, vi } from 'vitest'
import type { Store, StoreOptions } from '../../index.js'
import type { Cluster } from '../../src/cluster/cluster.js'
import { ownCluster } from '../../src/cluster/cluster.js'
import { embeddedContextOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { relayTo } from '../helpers/test-relay.js'
import { served, TOKENS, tokensFile } from '../server/servers.js'
import { MemoryJournal, type Way } from './memory-journal.js'

export const EVENT = { entity: 'e', fact: 'f' }

export interface TestNode {
  readonly store: Store
  readonly way: Way
  readonly folder: string
}

export interface NodeOptions extends StoreOptions {
  readonly folder?: string
  readonly way?: Way
}

export async function nodeOf(journal: MemoryJournal, given: NodeOptions = {}): Promise<TestNode> {
  const { folder = temporaryFolder(), way = journal.way(), ...options } = given
  return { store: await openStore(folder, { ...options, journal: way }), way, folder }
}

export async function twoNodes(options: StoreOptions = {}) {
  const journal = new MemoryJournal()
  return { journal, a: await nodeOf(journal, options), b: await nodeOf(journal, options) }
}

/** Opens a node that serves. Its address is that of a proxy, which is known before the opening. */
export async function linkedNode(journal: MemoryJournal, options: NodeOptions = {}) {
  const proxy = await relayTo(undefined)
  const node = await nodeOf(journal, { link: { url: proxy.url, token: TOKENS.admin }, ...options })
  const { url } = await node.store.serve({ host: '127.0.0.1', port: 0, tokens: tokensFile() })
  proxy.target = Number(new URL(url).port)
  return { ...node, proxy }
}

/** Like `linkedNode`, with the server in the thread of the test, which saves starting one. */
export async function servedNode(journal: MemoryJournal, options: NodeOptions = {}) {
  const proxy = await relayTo(undefined)
  const node = await nodeOf(journal, { link: { url: proxy.url, token: TOKENS.admin }, ...options })
  proxy.target = (await served({ store: node.store, host: '127.0.0.1', tokens: tokensFile() })).port
  return { ...node, proxy }
}

export const clusterOf = (store: Store): Cluster => ownCluster(embeddedContextOf(store)) as Cluster

export const problemOf = async (store: Store) => (await store.stats()).cluster?.problem

/** Keeps the calls of a node from timing out, until the function that this gives is called. */
export function suspendTimeouts(store: Store): () => void {
  const { progress } = clusterOf(store).replica
  const spies = (['forReaders', 'forWriters'] as const).map((name) =>
    vi.spyOn(progress, name, 'get').mockReturnValue(Number.POSITIVE_INFINITY),
  )
  return () => {
    for (const spy of spies.splice(0)) spy.mockRestore()
  }
}

/** Keeps a node from hearing of new items until it puts one, or is asked to catch up. So its copy is stale. */
export function deafWay(journal: MemoryJournal): Way {
  return Object.assign(journal.way(), { watch: () => () => {} })
}

/** Holds back the answers of all calls from now on, until the function that this gives is called. */
export function hold(way: Way, methods = ['put', 'read', 'last'] as ('put' | 'read' | 'last')[]) {
  const { promise, resolve } = gate()
  for (const name of methods) {
    const call = way[name] as (...args: unknown[]) => Promise<never>
    Object.assign(way, { [name]: (...args: unknown[]) => promise.then(() => call(...args)) })
  }
  return resolve
}

export function gate(): { promise: Promise<void>; resolve(): void } {
  let resolve = (): void => {}
  const promise = new Promise<void>((end) => {
    resolve = end
  })
  return { promise, resolve }
}

/** Copies the files of a directory as they are. */
export function copyOf(folder: string): string {
  const copy = temporaryFolder()
  cpSync(folder, copy, { recursive: true, filter: (path) => !lstatSync(path).isSocket() })
  return copy
}

/** Starts again if a node's background compaction removes a folder during the listing. */
function namesBelow(folder: string): string[] {
  try {
    return readdirSync(folder, { recursive: true }) as string[]
  } catch (error) {
    const { code, path } = error as NodeJS.ErrnoException
    if (code !== 'ENOENT' || path === folder) throw error
    return namesBelow(folder)
  }
}

export function filesWith(folder: string, text: string | Buffer): string[] {
  return namesBelow(folder).filter((name) => {
    const path = join(folder, name)
    try {
      return lstatSync(path).isFile() && readFileSync(path).includes(text)
    } catch (error) {
      // An open store renames and removes files.
      if ((error as NodeJS.ErrnoException).code === 'ENOENT') return false
      throw error
    }
  })
}

/** Gives what must be the same on all nodes of the events. */
export async function logOf(store: Store): Promise<string[]> {
  const lines: string[] = []
  for await (const event of store.all()) lines.push(JSON.stringify(event))
  return lines
}

export async function expectEqual(...stores: Store[]): Promise<void> {
  const found = []
  for (const store of stores) await store.sync()
  for (const store of stores) {
    const { ok } = await store.verify()
    expect(ok).toBe(true)
    found.push({ id: store.id, head: await store.head(), log: await logOf(store) })
  }
  for (const one of found) expect(one).toEqual(found[0])
}

/** Gives the error with which a call rejects. */
export const failureOf = (call: Promise<unknown>): Promise<Record<string, unknown>> =>
  call.then(
    (value) => expect.fail(`it has given ${JSON.stringify(value)}`),
    (error) => error,
  )
