// Handles the call with which other processes set `meta` values and snapshots.

import type { Effect, FencingToken, NewValue } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { valueLocks } from '../../core/state/locks.js'
import { correctionFor } from './corrections.js'
import { isKept, keepsStored } from './replacing.js'
import { decodeHead, isKeyOfNewest } from './saved-states.js'

export async function setValues(
  context: WriterContext,
  values: readonly NewValue[],
  effect: Effect,
): Promise<void> {
  // The other kinds of value have their own calls, which check the permissions that those kinds need.
  if (!values.every(({ kind }) => kind === 'meta' || kind === 'snapshot')) {
    throw invalidArgument('kind', 'is reserved for values that only the writer sets')
  }
  await valueLocks(context).runAll(
    values.filter(isNewestSnapshot).map(({ name }) => name),
    async () => {
      const { kept, fencingTokens } = await withoutOlderSnapshots(context, values)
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
  for (const { kind, name, value, dependsOn } of values) {
    if (value !== undefined && isNewestSnapshot({ kind, name, value, dependsOn })) {
      const present = await context.state.get(kind, name)
      fencingTokens.push({ kind, name, value: present })
      const head = present && decodeHead(value)
      if (head && (await isKept(context, present, keepsStored(context, name, head)))) continue
    }
    kept.push({ kind, name, value, dependsOn })
  }
  return { kept, fencingTokens }
}
