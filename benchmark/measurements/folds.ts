// Loading the state of an entity with many events, from a snapshot and without one.
import type { Fold, Store } from 'tetralog'
import { inFreshStore } from '../contenders/subjects.js'
import type { Contender, Measurement, Settings } from '../measurement.js'

const eventCount = 10_000
const loadsInRound = 200
const entity = 'account:1'

interface Account {
  balance: number
  changes: number
}

const fold: Fold<Account, { fact: 'credited'; payload: { cents: number } }> = {
  initial: () => ({ balance: 0, changes: 0 }),
  apply: (account, { payload }) => {
    account.balance += payload.cents
    account.changes += 1
  },
}

export function folds(settings: Settings): Measurement {
  const contender = (name: string, kind: 'tetralog' | 'control', used: typeof fold): Contender => ({
    name,
    kind,
    round: () => inFreshStore(settings, {}, (store) => timeToLoad(store, used)),
  })
  return {
    name: `load the state of ${eventCount} events`,
    unit: 'ms',
    size: `${eventCount} events`,
    contenders: [
      contender('load(), with a snapshot', 'tetralog', { ...fold, name: 'account', revision: 1 }),
      contender('load(), without', 'control', fold),
    ],
  }
}

async function timeToLoad(store: Store, used: typeof fold): Promise<number> {
  const credited = (_: unknown, nth: number) => ({
    entity,
    fact: 'credited',
    payload: { cents: nth },
  })
  await store.append(Array.from({ length: eventCount }, credited))
  await store.load(used, entity)
  const started = performance.now()
  for (let nth = 0; nth < loadsInRound; nth += 1) await store.load(used, entity)
  return (performance.now() - started) / loadsInRound
}
