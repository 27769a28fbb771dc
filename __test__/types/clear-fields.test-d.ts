// The names in `encrypt.except` of single events. The programs must compile, errors included, and are not run.
import type { Fold, Store } from '../../index.js'

type ShopEvent =
  | { fact: 'issued'; payload: { totalCents: number; address: string } }
  | { fact: 'registered'; payload: { email: string; plan?: string } }
  | { fact: 'closed' }

declare const store: Store<ShopEvent>
declare const fold: Fold<number, ShopEvent>
const entity = 'invoice:1'
const subject = 'ada'
const issued = { fact: 'issued', payload: { totalCents: 900, address: '12 Harbour Lane' } } as const
const right = { ...issued, entity, encrypt: { subject, except: ['totalCents'] } } as const
const wrong = { ...issued, entity, encrypt: { subject, except: ['totalcents'] } } as const

await store.append(right)
// @ts-expect-error no payload has this field
await store.append({ ...issued, entity, encrypt: { subject, except: ['totalcents'] } })
// @ts-expect-error no payload has this field
await store.append({ ...issued, entity, encrypt: { subject, except: ['plan', 'totalcents'] } })
// @ts-expect-error no payload has this field
await store.append([right, { entity, fact: 'closed' }, wrong])
// @ts-expect-error no payload has this field
store.appendSync(wrong)
// @ts-expect-error no payload has this field
await store.consume('a', {}, (_, { append }) => append(wrong))
// @ts-expect-error no payload has this field
await store.execute(fold, entity, () => ({ ...issued, encrypt: { subject, except: ['total'] } }))
// @ts-expect-error no payload has this field
await store.execute(fold, [{ entity }], async () => [wrong])
// @ts-expect-error no payload has this field
await store.execute({ ...fold, facts: ['issued'] }, [{ entity }], () => wrong)
const decided = { ...issued, encrypt: wrong.encrypt }
// @ts-expect-error no payload has this field
await store.execute({ ...fold, facts: ['issued'] }, entity, () => decided)
// @ts-expect-error there is no such option
await store.append({ ...issued, entity, encrypt: { subject, exept: ['totalCents'] } })
