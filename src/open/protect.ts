// Opening with keys, and the conversion of a store that nobody has open.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { isRecord } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import {
  type GivenIntegrity,
  type Integrity,
  integrityIn,
  readIntegrity,
} from '../base/integrity.js'
import { unlessAborted } from '../base/loop/abort.js'
import { boolean, optionalSignal, readFields } from '../base/validate/options.js'
import { progressListener } from '../base/validate/progress.js'
import { closeStore } from '../log/close.js'
import { explainClosing } from '../log/closing.js'
import type { StoreContext } from '../log/context.js'
import { compareSince } from '../log/proofs/since.js'
import { protect as nativeProtect } from '../native/binding.js'
import { watched } from '../native/progress.js'
import type { OpenProgress, Protected } from '../types/index.js'

interface Given {
  readonly givenIntegrity?: GivenIntegrity | undefined
  readonly integrity?: Integrity | undefined
  readonly node?: object | undefined
  readonly signal?: AbortSignal | undefined
}

/** Reads the keys, opens a store with them, and closes it again unless it extends `since`. */
export async function openWithKeys<O extends Given>(
  directory: string | undefined,
  options: O,
  open: (options: O) => Promise<StoreContext>,
): Promise<StoreContext> {
  const { givenIntegrity: given, ...others } = options
  if (given === undefined) return await open(options)
  const integrity = await unlessAborted(readIntegrity(given, directory), options.signal)
  const keyed = { ...others, integrity } as O
  const { since } = given
  if (since === undefined || since.size === 0) return await open(keyed)
  const compare = (opened: StoreContext) =>
    unlessAborted(compareSince(opened, since), options.signal)
  if (options.node !== undefined && existsSync(join(directory as string, 'MANIFEST'))) {
    // A store that is no node yet begins its journal, which must not get a log that was rolled back.
    const reader = await open({ ...keyed, node: undefined, shared: false, readOnly: true })
    try {
      if (!reader.info.isNode) await compare(reader)
    } finally {
      await closeStore(reader)
    }
  }
  // A new store has no events, unless its journal does.
  const opened = await open(options.node === undefined ? { ...keyed, create: false } : keyed)
  try {
    await compare(opened)
    return opened
  } catch (error) {
    await closeStore(opened).catch(() => {})
    throw error
  }
}

export async function protect(directory: string, options: unknown): Promise<Protected> {
  // Anything else may be the keys themselves, which a message must not quote.
  if (!isRecord(options)) throw invalidArgument('options', 'must be an object like { keys }')
  const fields = readFields(options, 'options', ['keys', 'history', 'signal', 'onProgress'])
  const history = fields.history === undefined || boolean(fields.history, 'options.history')
  const signal = optionalSignal(fields.signal)
  const onProgress = progressListener<OpenProgress>(fields.onProgress)
  const { keys } = await unlessAborted(
    readIntegrity(integrityIn(fields, 'options'), directory),
    signal,
  )
  // Nothing is undone after an abort. The next call goes on from there.
  const from = await explainClosing(directory, () =>
    watched(
      { signal, onProgress },
      (opening) => nativeProtect(directory, keys, history, opening),
      async () => {},
    ),
  )
  return { from }
}
