// Lets a server read through the writer's engine, while that is in the same process. Its own engine, the reader, would
// first have to index each new event again, and would do so before the response to that event's append.
//
// Only calls that leave nothing open go to the writer's engine, and the reader repeats any that fail. Open reads and
// followers stay with the reader, so a change of writer disturbs none of them. See docs/internals/rpc.md.

import { isLast } from '../../log/read/batch.js'
import { allSpec, asSelfContained } from '../../log/read/spec.js'
import type { NativeStore } from '../../native/binding.js'
import { SPEC, SPEC_FLAG, SPEC_KIND } from '../../native/layouts.js'

/** The reader catches up in the background once it is this many events behind, so that its next read has little to do. */
const MAX_LAG = 128
/**
 * How many calls after a lone commit may go to the writer's engine. Comparing the engines for each call pays only while the
 * reader would have to index a single event for it. With concurrent appends or none, the reader is quicker.
 */
const CALLS_AFTER_COMMIT = 32

/**
 * Replaces some methods of `reader`. `writerOf` returns the writer's engine, if this process has it. `commitsOf` counts the
 * lone appends that this thread has committed.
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
    // The reader's next read reports what has gone wrong.
    reader.head().then(end, end)
  }

  function followsLoneCommit(): boolean {
    if (commitsOf() !== commits) callsLeft = CALLS_AFTER_COMMIT
    commits = commitsOf()
    return callsLeft-- > 0
  }

  /** Returns undefined if the writer has ended, or has met an error that is for the reader to report. */
  function ask<T>(call: (writer: NativeStore) => T): T | undefined {
    const writer = writerOf()
    try {
      return writer && call(writer)
    } catch {
      return undefined
    }
  }

  /**
   * Like `ask()`, but also returns undefined unless it follows a lone commit, and both engines show the same log.
   * The writer shows an event just after `HEAD` does, so the heads are compared before the call. It shows a deletion just
   * before the files do, so deletions are compared after it.
   */
  function askOfLog<T>(call: (writer: NativeStore) => T): T | undefined {
    if (!followsLoneCommit()) return undefined
    return ask((writer) => {
      const head = reader.newest()
      if (writer.newest() !== head) return undefined
      const answer = call(writer)
      const hasSameDeletions =
        writer.deletionEpoch === reader.deletionEpoch && writer.expiries === reader.expiries
      if (!hasSameDeletions || head - caughtUpTo >= MAX_LAG) catchUpSoon(head)
      return hasSameDeletions ? answer : undefined
    })
  }

  /** Like `askOfLog()`, for a call that a closed engine would answer with stale data. It first tries an empty read, which then throws. */
  const askIfOpen = <T>(call: (writer: NativeStore) => T): T | undefined =>
    askOfLog((writer) => (writer.countNow(noEvents) === 0 ? call(writer) : undefined))

  /** All reads of the state log go to one engine, so that none returns an older value than the one before it. */
  function askOfState<Name extends 'stateGet' | 'stateGetMany' | 'stateList'>(name: Name) {
    return ((...given: unknown[]): Promise<unknown> => {
      const askReader = () => Reflect.apply(own[name], reader, given)
      const writer = writerOf()
      return writer ? Reflect.apply(writer[name], writer, given).catch(askReader) : askReader()
    }) as NativeStore[Name]
  }

  Object.assign(reader, {
    catchUpNow: () => askIfOpen(() => true) ?? own.catchUpNow.call(reader),
    changeCountNow: () =>
      askIfOpen((writer) => writer.changeCountNow()) ?? own.changeCountNow.call(reader),
    costlyConditions: (submission) =>
      askIfOpen((writer) => writer.costlyConditions(submission)) ??
      own.costlyConditions.call(reader, submission),
    isUnusedNow: (id, limits) =>
      askOfLog((writer) => writer.isUnusedNow(id, limits)) ||
      own.isUnusedNow.call(reader, id, limits),
    readNow: (spec, out) =>
      askOfLog((writer) => readWhole(writer, spec, out)) ?? own.readNow.call(reader, spec, out),
    // A link never changes, so either engine will do.
    linkStart: (position) =>
      ask((writer) => writer.linkStart(position)) ?? own.linkStart.call(reader, position),
    // A closed engine says that it would have to wait, and the caller then uses `stateGet()`.
    snapshotNow: (name, out) =>
      writerOf()?.snapshotNow(name, out) ?? own.snapshotNow.call(reader, name, out),
    stateGet: askOfState('stateGet'),
    stateGetMany: askOfState('stateGetMany'),
    stateList: askOfState('stateList'),
  } satisfies Partial<NativeStore>)
}

/**
 * The writer's batches must be self-contained, because events would look up their strings in the reader. Those of RPC
 * clients and limited tokens always are. Of the others, only streams qualify: a subscription asks the reader for the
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
