// Opening with keys, and the conversion of a store that nobody has open.

import { isRecord } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import {
  type GivenIntegrity,
  type Integrity,
  integrityIn,
  readIntegrity,
} from '../base/integrity.js'
import { unlessAborted } from '../base/loop/abort.js'
import { boolean, optionalSignal, progressListener, readFields } from '../base/validate/options.js'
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
  const opened = await open({ ...others, integrity } as O)
  if (given.since === undefined) return opened
  try {
    await compareSince(opened, given.since)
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
