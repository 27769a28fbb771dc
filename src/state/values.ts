// The ways of values into the state log: straight to the engine, or over the link.

import type { NativeStore } from '../engine/binding.js'
import type { Engine } from '../engine/engine.js'
import { invalidArgument } from '../engine/errors.js'
import type { WritingStore } from '../lifecycle/parts.js'
import type { Call, Writer } from '../writer/writer.js'
import { SET_VALUES, type SentValue } from './calls.js'
import type { NewValue, SetValues } from './state-log.js'

export function intoEngine(native: NativeStore): SetValues {
  return (values) =>
    native.stateSet(
      values.map(({ kind }) => kind),
      values.map(({ name }) => name),
      values.map(({ value }) => value),
      values.map(({ restsOn }) => restsOn),
      values.flatMap(({ guard }) => guard ?? []),
    )
}

export function overLink(engine: Engine, writer: Writer): SetValues {
  const withBefore = async (one: NewValue): Promise<SentValue> =>
    one.kind === 'meta' ? { ...one, before: await present(engine, one.name) } : one
  return async (values) => writer.call(SET_VALUES, await Promise.all(values.map(withBefore)))
}

/**
 * Sets values for another process. A value of `meta` that is sent again counts as overwritten if its name has another value
 * than before the call: it may have been stored, read by others, and replaced.
 */
export async function setValues(
  { session, state }: WritingStore,
  values: readonly SentValue[],
  call: Call,
): Promise<void> {
  // The other kinds have calls of their own, with their rights.
  if (!values.every(({ kind }) => kind === 'meta' || kind === 'snapshot')) {
    throw invalidArgument('kind', 'is of values that only the writer sets')
  }
  const isDue = async ({ name, before }: SentValue): Promise<boolean> => {
    if (before === undefined) return true
    const now = await present(session.native, name)
    return now === undefined || (now && before ? Buffer.compare(now, before) === 0 : now === before)
  }
  let due = values
  if (call.isRepeated) {
    await state.settled()
    const found = await Promise.all(values.map(isDue))
    due = values.filter((_, nth) => found[nth])
  }
  await Promise.all(
    due.map(({ kind, name, value, restsOn }) => state.set(kind, name, value, restsOn)),
  )
}

/** Gives undefined for a value that cannot be read. Setting it is the way to mend that. */
function present(engine: Engine, name: string): Promise<Uint8Array | null | undefined> {
  return engine.stateGet('meta', name).catch(() => undefined)
}
