// Lets a server read through the writer's engine, while that is in the same process. Its own engine, the reader, would
// first have to index each new event again, and would do so before the response to that event's append.
//
// Only calls that leave nothing open go to the writer's engine, and the reader repeats any that fail. Open reads and
// followers stay with the reader, so a change of writer disturbs none of them. See docs/internals/rpc.md.

import type { NativeStore } from '../../core/addon/binding.js'
import { SPEC, SPEC_FLAG, SPEC_KIND } from '../../core/addon/layouts.js'
import { isLast } from '../../core/read/batch.js'
import { allSpec, asSelfContained } from '../../core/read/spec.js'

/** The reader catches up in the background once it is this many events behind, to keep its next read short. */
const MAX_LAG = 128
/**
 * How many calls after a lone commit may go to the writer's engine. Comparing the engines for each call is worthwhile
 * only if the reader would otherwise index a single event per call. With concurrent appends or none, the reader is
 * faster.
 */
const CALLS_AFTER_COMMIT = 32

/**
 * Replaces some methods of `reader`. `writerOf` returns the writer's engine, if this process has it. `commitsOf` counts
 * the lone appends that this thread has committed.
 */
export function readThroughWriter(
  reader: NativeStore,
  writerOf: () => NativeStore | undefined,
  commitsOf: () => number,
): void {
  const own: NativeStore = Object.getPrototypeOf(reader)
  const noEvents = new Uint8Array(allSpec({}, 0))
  let caughtUpTo = -1
  let isCatchingUp = false
  let commits = 0
  let callsLeft = 0

  function catchUpSoon(head: number): void {
    if (isCatchingUp) return
    caughtUpTo = head
    isCatchingUp = true
    const end = (): void => {
      isCatchingUp = false
    }
    // Errors are ignored here, because the reader's next read reports them.
    reader.head().then(end, end)
  }

  function followsLoneCommit(): boolean {
    if (commitsOf() !== commits) callsLeft = CALLS_AFTER_COMMIT
    commits = commitsOf()
    return callsLeft-- > 0
  }

  /**
   * Calls the writer's engine. Returns undefined if there is none or it throws, so that the reader repeats the call.
   */
  function tryWriter<T>(call: (writer: NativeStore) => T): T | undefined {
    const writer = writerOf()
    try {
      return writer && call(writer)
    } catch {
      return undefined
    }
  }

  /**
   * Like `tryWriter()`, but returns undefined unless a lone commit was recent and both engines see the same log. The
   * writer exposes an event just after `HEAD` does, so the heads are compared before the call. It exposes a deletion
   * just before the files do, so deletions are compared after the call.
   */
  function tryLogRead<T>(call: (writer: NativeStore) => T): T | undefined {
    if (!followsLoneCommit()) return undefined
    return tryWriter((writer) => {
      const head = reader.newest()
      if (writer.newest() !== head) return undefined
      const answer = call(writer)
      const hasSameDeletions =
        writer.deletionEpoch === reader.deletionEpoch && writer.expiries === reader.expiries
      if (!hasSameDeletions || head - caughtUpTo >= MAX_LAG) catchUpSoon(head)
      return hasSameDeletions ? answer : undefined
    })
  }

  /**
   * Like `tryLogRead()`, for calls that return stale data on a closed engine. An empty read comes first, and throws.
   */
  const tryLogReadIfOpen = <T>(call: (writer: NativeStore) => T): T | undefined =>
    tryLogRead((writer) => (writer.countNow(noEvents) === 0 ? call(writer) : undefined))

  /** All reads of the state log go to one engine, so that none returns an older value than the one before it. */
  function stateReadOf<Name extends 'stateGet' | 'stateGetMany' | 'stateList'>(name: Name) {
    return ((...given: unknown[]): Promise<unknown> => {
      const callReader = () => Reflect.apply(own[name], reader, given)
      const writer = writerOf()
      return writer ? Reflect.apply(writer[name], writer, given).catch(callReader) : callReader()
    }) as NativeStore[Name]
  }

  Object.assign(reader, {
    catchUpNow: () => tryLogReadIfOpen(() => true) ?? own.catchUpNow.call(reader),
    changeCountNow: () =>
      tryLogReadIfOpen((writer) => writer.changeCountNow()) ?? own.changeCountNow.call(reader),
    costlyConditions: (submission) =>
      tryLogReadIfOpen((writer) => writer.costlyConditions(submission)) ??
      own.costlyConditions.call(reader, submission),
    isUnusedNow: (id, limits) =>
      tryLogRead((writer) => writer.isUnusedNow(id, limits)) ||
      own.isUnusedNow.call(reader, id, limits),
    readNow: (spec, out) =>
      tryLogRead((writer) => readWhole(writer, spec, out)) ?? own.readNow.call(reader, spec, out),
    // A link never changes, so both engines give the same answer.
    linkStart: (position) =>
      tryWriter((writer) => writer.linkStart(position)) ?? own.linkStart.call(reader, position),
    // A closed engine returns the code for "would block", and the caller then falls back to `stateGet()`.
    snapshotNow: (name, out) =>
      writerOf()?.snapshotNow(name, out) ?? own.snapshotNow.call(reader, name, out),
    stateGet: stateReadOf('stateGet'),
    stateGetMany: stateReadOf('stateGetMany'),
    stateList: stateReadOf('stateList'),
  } satisfies Partial<NativeStore>)
}

/**
 * Returns a form of the read whose batches are self-contained, or undefined if there is none. Events from any other
 * batch of the writer would look up their strings in the reader. Reads for RPC clients and limited tokens are always
 * self-contained. Of the other reads, only streams can be converted, because a subscription asks the reader for the
 * checkpoints of its events.
 */
function selfContainedFormOf(spec: Uint8Array): Uint8Array | undefined {
  const kind = spec[SPEC.kind]
  if (kind === SPEC_KIND.restricted || (spec[SPEC.flags] as number) & SPEC_FLAG.selfContained)
    return spec
  return kind === SPEC_KIND.stream ? asSelfContained(Buffer.from(spec)) : undefined
}

/** Returns the length of a read's only batch, or undefined if it needs more. */
function readWhole(engine: NativeStore, given: Uint8Array, out: Uint8Array): number | undefined {
  const spec = selfContainedFormOf(given)
  if (spec === undefined) return undefined
  const length = engine.readNow(spec, out)
  if (length >= 0 && isLast(out)) return length
  engine.begun().cancel()
  return undefined
}
