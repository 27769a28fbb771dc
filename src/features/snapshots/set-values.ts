// Handles the call with which other processes set `meta` values and snapshots.
import { invalidArgument } from '../../base/errors.js'
import type { WriterContext } from '../../log/context.js'
import type { SentValue } from '../../log/state/calls.js'
import { correctionFor } from '../../log/state/corrections.js'
import { decodeHead, isKeyOfNewest } from '../../log/state/saved-states.js'
import type { StateLog } from '../../log/state/state-log.js'
import type { Call, Effect, FencingToken, NewValue } from '../../log/writer.js'
import { isKept, keepsStored } from './replacing.js'

export async function setValues(
  context: WriterContext,
  values: readonly SentValue[],
  effect: Effect,
  { isRepeated }: Call,
): Promise<void> {
  const { state, snapshotLocks } = context
  // The other kinds of value have their own calls, which check the permissions that those kinds need.
  if (!values.every(({ kind }) => kind === 'meta' || kind === 'snapshot')) {
    throw invalidArgument('kind', 'is reserved for values that only the writer sets')
  }
  const due = isRepeated ? await withoutReplaced(state, values) : values
  await snapshotLocks.runAll(
    due.filter(isNewestSnapshot).map(({ name }) => name),
    async () => {
      const { kept, fencingTokens } = await withoutOlderSnapshots(context, due)
      const correction = correctionFor(kept.filter(isNewestSnapshot).map(({ name }) => name))
      await effect.commit([...kept, ...correction], undefined, fencingTokens)
    },
  )
}

const isNewestSnapshot = ({ kind, name }: NewValue): boolean =>
  kind === 'snapshot' && isKeyOfNewest(name)

/**
 * Drops snapshots that are older than the stored one, which another client may have saved after this client checked.
 */
async function withoutOlderSnapshots(context: WriterContext, values: readonly NewValue[]) {
  const [kept, fencingTokens] = [[] as NewValue[], [] as FencingToken[]]
  for (const { kind, name, value, restsOn } of values) {
    if (value !== undefined && isNewestSnapshot({ kind, name, value, restsOn })) {
      const present = await context.state.get(kind, name)
      fencingTokens.push({ kind, name, value: present })
      const head = present && decodeHead(value)
      if (head && (await isKept(context, present, keepsStored(context, name, head)))) continue
    }
    kept.push({ kind, name, value, restsOn })
  }
  return { kept, fencingTokens }
}

/**
 * Handles a retry from a client of protocol version 1, which sends no retry header. A value is skipped if the stored
 * one has changed since the original call.
 */
async function withoutReplaced(
  state: StateLog,
  values: readonly SentValue[],
): Promise<readonly SentValue[]> {
  const isDue = async ({ name, before }: SentValue): Promise<boolean> => {
    if (before === undefined) return true
    await state.settled()
    return state.get('meta', name).then(
      (now) => (now && before ? Buffer.compare(now, before) === 0 : (now ?? null) === before),
      // A value that cannot be read can only be repaired by setting it, so allow that.
      () => true,
    )
  }
  const found = await Promise.all(values.map(isDue))
  return values.filter((_, nth) => found[nth])
}
