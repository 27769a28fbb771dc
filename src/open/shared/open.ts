// Opens a directory that several processes write. Each reads the files itself, and sends the writer what it wants to change.

import { resolve } from 'node:path'
import { parseJson } from '../../base/platform.js'
import { withoutJournal } from '../../cluster/errors.js'
import { AppendQueue } from '../../log/append/append-queue.js'
import type { AppendSettings } from '../../log/append/packed.js'
import type { StoreContext } from '../../log/context.js'
import type { Info } from '../../log/info.js'
import { Session } from '../../log/read/session.js'
import type { Writer } from '../../log/writer.js'
import { openFiles } from '../bucket/cold.js'
import { openEngine } from '../embedded.js'
import type { EngineOptions, OpenOptions } from '../options.js'
import { DEFAULT_IN_FLIGHT_BYTES, remoteContext, remoteWriter } from '../remote.js'
import { BlockingAppends } from './blocking.js'
import { TIMEOUT_MS } from './dialer.js'
import { joinDirectory } from './joining.js'

const DEFAULT_PAYLOAD_BYTES = 16 << 20
const SYNC = 1

/** Returns the options of an open store that go with each of its appends. */
export function appendSettingsOf({
  maxPayloadBytes,
  durability,
}: Pick<EngineOptions, keyof AppendSettings>): AppendSettings {
  return {
    maxPayloadBytes: maxPayloadBytes || DEFAULT_PAYLOAD_BYTES,
    durability: durability || SYNC,
  }
}

/** With `joinsAny` it also joins a writer that does not share the directory, as commands do. */
export async function openShared(
  path: string,
  given: Omit<OpenOptions, 'shared'>,
  joinsAny = false,
): Promise<StoreContext> {
  const { upcast, schemas, signal, onProgress, lockTimeoutMs, node, ...options } = given
  // The process may change its directory.
  const directory = resolve(path)
  const waiting = lockTimeoutMs === undefined ? {} : { lockTimeoutMs }
  const rpc = await joinDirectory(
    directory,
    { ...options, node },
    { signal, onProgress, ...waiting },
    joinsAny,
  )
  try {
    const { isNode } = parseJson(rpc.info) as Info
    if (node !== undefined && !isNode) throw withoutJournal(directory)
    const queue = new AppendQueue(options.maxPayloadBytes, path, schemas)
    const reading = { ...options, readOnly: true }
    const reader = await openEngine({ signal, onProgress }, (opening) =>
      openFiles(directory, reading, opening, queue.onOutcomes),
    )
    const blocking = new BlockingAppends(rpc, {
      directory,
      options,
      timeoutMs: lockTimeoutMs || TIMEOUT_MS,
    })
    const linked = remoteWriter(rpc)
    const writer: Writer = {
      ...linked,
      async call(declared, args, call) {
        const result = await linked.call(declared, args, call)
        // The numbers of deletions and expiries are read without checking the files.
        if (declared.hides) await reader.head().catch(() => {})
        return result
      },
      close: () => rpc.close().finally(() => blocking.close()),
    }
    const context = remoteContext(new Session(reader, upcast, path), queue, writer, {
      rpc,
      settings: appendSettingsOf(options),
      maxInFlightBytes: options.maxInFlightBytes || DEFAULT_IN_FLIGHT_BYTES,
      appendSync: (submission) => blocking.append(submission),
    })
    const { integrity } = options
    return { ...context, integrity, shared: { ...options, ...waiting, directory, node } }
  } catch (error) {
    await rpc.close().catch(() => {})
    throw error
  }
}
