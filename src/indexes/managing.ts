// The writer's handlers for declared indexes. A definition is a value in the state log. The engine watches those
// values, and builds the indexes in the background.

import { reportProgress } from '../core/calls/progress.js'
import type { Call, Effect } from '../core/calls/writer.js'
import type { WriterContext } from '../core/context.js'
import { perStore } from '../core/context.js'
import { messageOf } from '../core/errors/describe.js'
import { CodedError, hasCode } from '../core/errors/errors.js'
import { Mutex } from '../core/loop/mutex.js'
import { parseJson, pause, wait, weakRef } from '../core/loop/platform.js'
import { longWait, Task } from '../core/loop/task.js'
import { shownPath } from '../core/read/member-path.js'
import type { Session } from '../core/read/session.js'
import type { IndexInfo, Progress } from '../types/index.js'
import { type CheckedIndex, checkIndex, encodeIndex, otherNamesOf } from './definition.js'

const MAX_INDEXES = 32
/** crates/core/src/state/indexes.rs reads the values with this prefix. */
const PREFIX = 'index/'
const POLL_MS = 20
/** The delay before the definitions are read, so that neither opening nor a short-lived program waits for that. */
const RESUME_MS = 1000

/** An index as the engine reports it. */
interface IndexStatus extends Pick<IndexInfo, 'name' | 'position' | 'sizeBytes'> {
  readonly on: readonly string[]
  readonly facts: readonly string[]
  readonly indexedBytes: number
  readonly missingBytes: number
}

const statusOf = async ({ addon }: Session): Promise<IndexStatus[]> =>
  parseJson(await addon.indexes()) as IndexStatus[]

export async function declareIndex(
  context: WriterContext,
  given: CheckedIndex,
  effect: Effect,
): Promise<void> {
  const index = checkIndex(given)
  const name = PREFIX + index.name
  await indexLock(context).run(async () => {
    const value = encodeIndex(index, otherNamesOf(index, context.session.conversions))
    const present = await context.state.get('node', name)
    if (present !== undefined && Buffer.compare(present, value) === 0) return
    const count = (await statusOf(context.session)).length + 1
    if (present === undefined && count > MAX_INDEXES) {
      const message = `a store can have at most ${MAX_INDEXES} indexes: delete one first, or let one index serve several facts`
      throw new CodedError(
        { code: 'ERR_LIMIT_EXCEEDED', message },
        { argument: 'index', limit: MAX_INDEXES, actual: count },
      )
    }
    await effect.commit([{ kind: 'node', name, value, dependsOn: -1 }])
  })
}

export function deleteIndex(
  context: WriterContext,
  index: string,
  effect: Effect,
): Promise<boolean> {
  const name = PREFIX + index
  return indexLock(context).run(async () => {
    if ((await context.state.get('node', name)) === undefined) return false
    await effect.commit([{ kind: 'node', name, value: undefined, dependsOn: -1 }], true)
    return true
  })
}

export async function awaitIndex(
  { session }: WriterContext,
  name: string,
  call: Call<Progress>,
): Promise<void> {
  for (let round = 0, reported = -1; ; round++) {
    call.signal?.throwIfAborted()
    const status = (await statusOf(session)).find((one) => one.name === name)
    if (status === undefined) return
    const { indexedBytes: bytes, missingBytes } = status
    if (missingBytes === 0) return reportProgress(call, { bytes, share: 1 })
    if (bytes > reported) reportProgress(call, { bytes, share: bytes / (bytes + missingBytes) })
    reported = bytes
    try {
      session.addon.resumeIndexBuild()
    } catch (error) {
      // In the first round, the error may be left over from a build that failed before this call.
      if (round > 0) throw error
    }
    await wait(POLL_MS)
  }
}

export async function listIndexes({ session }: WriterContext): Promise<IndexInfo[]> {
  return (await statusOf(session)).map(({ name, on, facts, position, sizeBytes }) => {
    return {
      name,
      on: shownPath(on),
      fact: facts.length > 0 ? facts : undefined,
      position,
      sizeBytes,
    }
  })
}

/** Starts building the indexes that are defined but have no files, as in a restored backup. */
export function resumeIndexes(context: WriterContext): void {
  const weak = weakRef(context)
  const waiting = longWait('The store is waiting to resume building its indexes.')
  const listedIn = context.session.health.conditions
  const task = new Task({ backoff: [RESUME_MS, 60 * RESUME_MS], waiting, listedIn })
  const resume = async () => {
    const alive = weak.deref()
    return alive && updateIndexes(alive)
  }
  pause(RESUME_MS)
    .then(() => task.retry(resume))
    .catch((error: unknown) => {
      if (weak.deref()?.session.closed !== false || hasCode(error, 'ERR_CLOSED')) return
      const message = `The store could not resume building its indexes, and tries again when it is next opened. ${messageOf(error)}`
      listedIn.raise('resuming indexes', { code: 'TASK_FAILING', message })
    })
}

/**
 * Rewrites the definitions that lack a name of a renamed field, or are from an earlier release that had fewer spellings
 * of the correlation id. A query can use an index only if it has them all.
 */
export function updateIndexes(context: WriterContext): Promise<void> {
  const { session, state } = context
  return indexLock(context).run(async () => {
    for (const { name, on, facts } of await statusOf(session)) {
      const index = { name, on, fact: facts.length > 0 ? facts : undefined }
      const otherNames = otherNamesOf(index, session.conversions)
      const value = encodeIndex(index, otherNames)
      const isOutdated = (present: Uint8Array) =>
        otherNames.length > 0 ? Buffer.compare(present, value) !== 0 : present.length < value.length
      await state.change('node', PREFIX + name, (present) =>
        present !== undefined && isOutdated(present) ? value : present,
      )
    }
  })
}

/** Held while an index is declared or deleted, and while the existing indexes are counted for that change. */
const indexLock = perStore(() => new Mutex())
