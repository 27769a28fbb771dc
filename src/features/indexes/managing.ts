// Declares and deletes indexes where the store is written. The engine notices their values in the state log, and builds them
// in the background.
import { CodedError } from '../../base/errors.js'
import { parseJson, pause, wait } from '../../base/platform.js'
import type { WriterContext } from '../../log/context.js'
import { reportProgress } from '../../log/progress-call.js'
import { shownPath } from '../../log/read/member-path.js'
import type { Session } from '../../log/read/session.js'
import type { Call, Effect } from '../../log/writer.js'
import type { IndexInfo, Progress } from '../../types/index.js'
import { type CheckedIndex, checkIndex, encodeIndex } from './definition.js'

const MAX_INDEXES = 32
/** crates/core/src/state/indexes.rs reads the values with this prefix. */
const PREFIX = 'index/'
const POLL_MS = 20
/** Time from the opening until the definitions are read, so that neither opening nor short programs wait for that. */
const RESUME_MS = 1000

/** An index as the engine reports it. */
interface Status extends Pick<IndexInfo, 'name' | 'position' | 'sizeBytes'> {
  readonly on: readonly string[]
  readonly facts: readonly string[]
  readonly indexedBytes: number
  readonly missingBytes: number
}

const statusOf = async ({ addon }: Session): Promise<Status[]> =>
  parseJson(await addon.indexes()) as Status[]

export async function declareIndex(
  open: WriterContext,
  given: CheckedIndex,
  effect: Effect,
): Promise<void> {
  const index = checkIndex(given)
  const [name, value] = [PREFIX + index.name, encodeIndex(index)]
  await open.indexLock.run(async () => {
    const present = await open.state.get('node', name)
    if (present !== undefined && Buffer.compare(present, value) === 0) return
    const count = (await statusOf(open.session)).length + 1
    if (present === undefined && count > MAX_INDEXES) {
      const message = `a store can have at most ${MAX_INDEXES} indexes: delete one first, or let one index serve several facts`
      throw new CodedError(
        { code: 'ERR_LIMIT_EXCEEDED', message },
        { argument: 'index', limit: MAX_INDEXES, actual: count },
      )
    }
    await effect.commit([{ kind: 'node', name, value, restsOn: -1 }])
  })
}

export function deleteIndex(open: WriterContext, index: string, effect: Effect): Promise<boolean> {
  const name = PREFIX + index
  return open.indexLock.run(async () => {
    if ((await open.state.get('node', name)) === undefined) return false
    await effect.commit([{ kind: 'node', name, value: undefined, restsOn: -1 }], true)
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
      // The first one may be of an attempt before this call.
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

/** Lets a store that has definitions but no files of them, as a restored backup has, build its indexes. */
export function resumeIndexes(open: WriterContext): void {
  const weak = new WeakRef(open)
  pause(RESUME_MS)
    .then(() => {
      const alive = weak.deref()
      return alive?.indexLock.run(() => updateDefinitions(alive))
    })
    .catch(() => {})
}

/** An index of correlation ids serves `lineage()` only if it has every spelling, and an earlier release knew fewer. */
async function updateDefinitions({ session, state }: WriterContext): Promise<void> {
  for (const { name, on, facts } of await statusOf(session)) {
    const value = encodeIndex({ name, on, fact: facts })
    await state.change('node', PREFIX + name, (present) =>
      present !== undefined && present.length < value.length ? value : present,
    )
  }
}
