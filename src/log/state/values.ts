// The ways of values into the state log: straight to the engine, or over RPC.

import type { NativeStore } from '../../native/binding.js'
import { invalidArgument } from '../../base/errors.js'
import type { WritingStore } from '../context.js'
import type { Call, Effect, Writer } from '../writer.js'
import { SET_VALUES, type SentValue } from './calls.js'
import { hasHigherVersion, isKeyOfNewest } from './saved-states.js'
import type { Guard, NewValue, SetValues, StateLog } from './state-log.js'

export function intoEngine(native: NativeStore): SetValues {
  return (values, guards) =>
    native.stateSet(
      values.map(({ kind }) => kind),
      values.map(({ name }) => name),
      values.map(({ value }) => value),
      values.map(({ restsOn }) => restsOn),
      guards,
    )
}

export const overLink =
  (writer: Writer): SetValues =>
  (values) =>
    writer.call(SET_VALUES, values)

/** Sets values for another process. */
export async function setValues(
  { state, snapshotLocks }: WritingStore,
  values: readonly SentValue[],
  effect: Effect,
  { isRepeated }: Call,
): Promise<void> {
  // The other kinds have calls of their own, with their rights.
  if (!values.every(({ kind }) => kind === 'meta' || kind === 'snapshot')) {
    throw invalidArgument('kind', 'is of values that only the writer sets')
  }
  const due = isRepeated ? await withoutReplaced(state, values) : values
  await snapshotLocks.runAll(
    due.filter(isNewestSnapshot).map(({ name }) => name),
    async () => {
      const { kept, guards } = await withoutOlderSnapshots(state, due)
      await effect.commit(kept, undefined, guards)
    },
  )
}

const isNewestSnapshot = ({ kind, name }: NewValue): boolean =>
  kind === 'snapshot' && isKeyOfNewest(name)

/** The newest snapshot of an entity stays, also if another client has saved it since this one has looked. */
async function withoutOlderSnapshots(state: StateLog, values: readonly NewValue[]) {
  const [kept, guards] = [[] as NewValue[], [] as Guard[]]
  for (const { kind, name, value, restsOn } of values) {
    if (value !== undefined && isNewestSnapshot({ kind, name, value, restsOn })) {
      const present = await state.get(kind, name)
      guards.push({ kind, name, value: present })
      if (present !== undefined && hasHigherVersion(present, value)) continue
    }
    kept.push({ kind, name, value, restsOn })
  }
  return { kept, guards }
}

/** A client of protocol version 1 has no retry header. Its retry is left out if the name has another value than before the call. */
async function withoutReplaced(
  state: StateLog,
  values: readonly SentValue[],
): Promise<readonly SentValue[]> {
  const isDue = async ({ name, before }: SentValue): Promise<boolean> => {
    if (before === undefined) return true
    await state.settled()
    return state.get('meta', name).then(
      (now) => (now && before ? Buffer.compare(now, before) === 0 : (now ?? null) === before),
      // Setting a value is the way to replace one that cannot be read.
      () => true,
    )
  }
  const found = await Promise.all(values.map(isDue))
  return values.filter((_, nth) => found[nth])
}
