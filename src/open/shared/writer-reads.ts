// Lets a server read through the writer's engine, while that is in the same process. Its own engine, the reader, would
// first have to index each new event again, and would do so before the response to that event's append.
//
// Only calls that end at once go to the writer's engine. Open reads and followers stay with the reader, so a change of
// writer disturbs none of them. See docs/internals/rpc.md.

import { isLast } from '../../log/read/batch.js'
import { allSpec, asSelfContained } from '../../log/read/spec.js'
import type { NativeStore } from '../../native/binding.js'
import { SPEC, SPEC_FLAG, SPEC_KIND } from '../../native/layouts.js'

/** The reader catches up in the background once it is this many events behind, so that its next read has little to do. */
const MAX_LAG = 128

/** Replaces the methods of `reader` that end at once. `writerOf` returns the writer's engine, if this process has it. */
export function readThroughWriter(
  reader: NativeStore,
  writerOf: () => NativeStore | null | undefined,
): void {
  const own: NativeStore = Object.getPrototypeOf(reader)
  const noEvents = new Uint8Array(allSpec({}, 0))
  let [indexed, isCatchingUp] = [-1, false]

  function limitLag(head: number): void {
    if (isCatchingUp || head - indexed < MAX_LAG) return
    ;[indexed, isCatchingUp] = [head, true]
    const end = (): void => {
      isCatchingUp = false
    }
    // The next read reports what has gone wrong.
    reader.head().then(end, end)
  }

  /**
   * Returns the writer's answer if the reader would give the same, and otherwise undefined. The writer shows events just
   * after the files do, but deletions just before, so the former are compared first, and the latter afterwards.
   */
  function ask<T>(call: (writer: NativeStore) => T): T | undefined {
    const writer = writerOf()
    if (!writer) return undefined
    try {
      const head = reader.newest()
      if (writer.newest() < head) return undefined
      limitLag(head)
      const answer = call(writer)
      const hidesSame =
        writer.deletionEpoch === reader.deletionEpoch && writer.expiries === reader.expiries
      return hidesSame ? answer : undefined
    } catch {
      // The writer has ended, or the reader will meet the same error and report it.
      return undefined
    }
  }

  /** Like `ask()`, for a call that a closed engine would answer with its last state. Any read makes that engine throw. */
  const askIfOpen = <T>(call: (writer: NativeStore) => T): T | undefined =>
    ask((writer) => (writer.countNow(noEvents) === 0 ? call(writer) : undefined))

  Object.assign(reader, {
    catchUpNow: () => askIfOpen(() => true) ?? own.catchUpNow.call(reader),
    changeCountNow: () =>
      askIfOpen((writer) => writer.changeCountNow()) ?? own.changeCountNow.call(reader),
    costlyConditions: (submission) =>
      askIfOpen((writer) => writer.costlyConditions(submission)) ??
      own.costlyConditions.call(reader, submission),
    linkStart: (position) =>
      ask((writer) => writer.linkStart(position)) ?? own.linkStart.call(reader, position),
    isUnusedNow: (id, limits) =>
      ask((writer) => writer.isUnusedNow(id, limits)) || own.isUnusedNow.call(reader, id, limits),
    readNow: (spec, out) =>
      ask((writer) => readWhole(writer, spec, out)) ?? own.readNow.call(reader, spec, out),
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
