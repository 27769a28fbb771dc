// Protected stores: opening with the option `integrity`, and Store.protect(), which converts a closed store.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { protect as nativeProtect } from '../core/addon/binding.js'
import { runWithProgress } from '../core/addon/progress.js'
import { closeStore } from '../core/close.js'
import { explainClosing } from '../core/closing-directories.js'
import type { StoreContext } from '../core/context.js'
import { isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import { boolean, optionalSignal, readFields } from '../core/validate/options.js'
import { progressListener } from '../core/validate/progress.js'
import type { OpenProgress, Protected } from '../types/index.js'
import { type CheckedIntegrity, type Integrity, integrityIn, readIntegrity } from './options.js'
import { compareSince } from './since.js'

interface KeyOptions {
  readonly givenIntegrity?: CheckedIntegrity | undefined
  readonly integrity?: Integrity | undefined
  readonly node?: object | undefined
  readonly signal?: AbortSignal | undefined
}

/**
 * Reads the keys, and opens a store with them. If the log does not extend the signed head `since`, closes it and
 * throws.
 */
export async function openWithKeys<O extends KeyOptions>(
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
    // A store that is not a node yet would start the journal from its log, so check for a rollback before that.
    const reader = await open({ ...keyed, node: undefined, shared: false, readOnly: true })
    try {
      if (!reader.info.isNode) await compare(reader)
    } finally {
      await closeStore(reader)
    }
  }
  // A newly created store could never extend `since`, unless it is a node that gets its events from the journal.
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
  // Any other value may be the keys themselves, so the message must not quote it.
  if (!isRecord(options)) throw invalidArgument('options', 'must be an object like { keys }')
  const fields = readFields(options, 'options', ['keys', 'history', 'signal', 'onProgress'])
  const history = fields.history === undefined || boolean(fields.history, 'options.history')
  const signal = optionalSignal(fields.signal)
  const onProgress = progressListener<OpenProgress>(fields.onProgress)
  const { keys } = await unlessAborted(
    readIntegrity(integrityIn(fields, 'options'), directory),
    signal,
  )
  // An abort undoes nothing. The next call continues where this one stopped.
  const from = await explainClosing(directory, () =>
    runWithProgress(
      { signal, onProgress },
      (opening) => nativeProtect(directory, keys, history, opening),
      async () => {},
    ),
  )
  return { from }
}
