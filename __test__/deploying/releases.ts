// The rows of the table in docs/guides/deploy-a-new-version.md, as releases of the service in `service.mjs`.

export const FIRST = {
  /** The name of the number of seats in the payloads that it appends. */
  field: 'seats',
  /** The name that its `formerly` renames. */
  otherField: undefined as string | undefined,
  /** The facts that its fold, timers and table count as taking seats. */
  takingFacts: ['held'],
  appendedFacts: ['held'],
  /** Whether its payloads have a `channel`, which its schema then requires. */
  hasChannel: false,
  foldRevision: 1,
  holdMs: 100,
  /** The options of the consumer that confirms holds. */
  mailer: { order: 'entity' } as object,
  table: { revision: 1, columns: ['position', 'seats'] },
  personal: undefined as object | undefined,
}

export type Release = typeof FIRST

const release = (changes: Partial<Release>, base = FIRST): Release => ({ ...base, ...changes })

const readsBlocked = release({ takingFacts: ['held', 'blocked'] })
const writesBlocked = release({ appendedFacts: ['held', 'blocked'] }, readsBlocked)
const readsQuantity = release({ otherField: 'quantity' })
export const WRITES_QUANTITY = release({ field: 'quantity', otherField: 'seats' })
const personal = { subject: 'entity', searchable: ['email'] }
const phoneInTheClear = release({ personal: { ...personal, except: ['phone'] } })

/** Each release replaces the one before it. The last one is the rollback. */
export const CHANGES: Record<string, Release[]> = {
  'a new fact': [FIRST, readsBlocked, writesBlocked, readsBlocked],
  'a renamed field': [FIRST, readsQuantity, WRITES_QUANTITY, readsQuantity],
  'a new required field': [FIRST, release({ hasChannel: true }), FIRST],
  'a changed fold': [FIRST, release({ foldRevision: 2 }), FIRST],
  'a changed due': [FIRST, release({ holdMs: 150 }), FIRST],
  'a new due': [
    FIRST,
    release({ mailer: { due: { afterMs: 100 } } }),
    release({ mailer: { due: {} } }),
  ],
  'a changed order': [FIRST, release({ mailer: { order: 'none' } }), FIRST],
  'a changed table': [
    FIRST,
    release({ table: { revision: 2, columns: ['position', 'seats', 'show'] } }),
    release({ table: { ...FIRST.table, revision: 3 } }),
  ],
  'more personal data': [phoneInTheClear, release({ personal }), phoneInTheClear],
}
