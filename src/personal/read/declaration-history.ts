// The history of a store's declarations of personal data: for each fact, every version that a process has declared.
// Processes with different versions run side by side during a deployment, so a new version does not retire the others.

import { isDeepStrictEqual } from 'node:util'
import { parseJson, stringifyJson } from '../../core/loop/platform.js'
import {
  type ConversionRecord,
  isEmptyRecord,
  NO_CONVERSIONS,
} from '../../core/read/conversion-record.js'
import { ClearData, type StoredInClear } from './clear-data.js'
import {
  clearNames,
  type Declarations,
  type DeclaredFact,
  formerNames,
  listedFields,
} from './declarations.js'

interface FactHistory {
  /** In the order of their first use. */
  readonly versions: readonly DeclaredFact[]
  /** The index of the version that was declared last. It is negative after `stopEncrypting()`. */
  readonly current: number
  /** How many of the oldest versions are retired, because they were in use only before the last `stopEncrypting()`. */
  readonly retired?: number
  /** Fields that stored events have encrypted, although a later version leaves them clear. */
  readonly encrypted?: readonly string[]
  /** Names that are new in `except`, and for which the stored events have yet to be read. */
  readonly unchecked?: readonly string[]
}

export type FactField = readonly [fact: string, field: string]

/** The fields that all of some envelopes leave clear. They may have any other field encrypted. */
export type ClearFields = readonly [fact: string, fields: readonly string[]]

/** What a process has learnt about fields in `except`, by reading the stored events or by appending one. */
export interface FieldFindings {
  /** Stored events have them encrypted. */
  readonly encrypted?: readonly FactField[]
  /** No stored event has them encrypted. */
  readonly clear?: readonly FactField[]
  /** There were too many events to read while the store opened, or a read failed. */
  readonly unchecked?: readonly FactField[]
  /**
   * Fields to track. Some version encrypts them, but the other findings account for all stored events that have them.
   */
  readonly tracked?: readonly FactField[]
  /** Events that no check has seen may have them encrypted, as after an import. This outdates the checks that are running. */
  readonly outdated?: readonly FactField[]
}

/** What the store knows of facts that are not personal. */
interface ClearRecord {
  /** Every fact that a process has declared as clear. A declaration as personal takes precedence. */
  readonly clear?: readonly string[] | undefined
  /** Missing while no fact is personal, and in the histories of releases before 0.5.0. Nothing is refused until it is set. */
  readonly stored?: StoredInClear | undefined
  /** Set in place of a history that may have been lost with the state log. */
  readonly isLost?: true | undefined
  /** The facts that have envelopes which follow no declaration, as those of the option `encrypt`. */
  readonly undeclared?: readonly ClearFields[] | undefined
  /** Set once `undeclared` accounts for the events that were stored before a release recorded them. */
  readonly isSurveyed?: true | undefined
  /** This is not about personal data, but must reach every process as promptly. */
  readonly conversions?: ConversionRecord | undefined
}

type OtherFacts = Pick<DeclarationHistory, keyof ClearRecord>

export const LOST_HISTORY = '{"revision":1,"isLost":true}'

const CONVERSIONS = Buffer.from('"conversions":{"renamed":')

/** Whether bytes may contain a history that has conversions. Other data rarely gives a false alarm. */
export const mayRecordConversions = ({ buffer, byteOffset, length }: Uint8Array): boolean =>
  Buffer.from(buffer, byteOffset, length).includes(CONVERSIONS)

const ENDED = -1
const ENDED_WITHOUT_ENVELOPES = -2
/** The most versions that are kept for one fact. Beyond this number, the oldest are dropped. */
const MAX_VERSIONS = 64

const comparable = (declared: DeclaredFact) => ({
  ...declared,
  except: declared.except.toSorted(),
  searchable: declared.searchable.toSorted(),
})

export class DeclarationHistory {
  /** The stored JSON, or '' if nothing was ever declared. */
  readonly text: string
  /** Increases with each change. */
  readonly revision: number
  /** The declarations that apply to a process which does not declare a fact itself. */
  readonly inForce: Declarations
  /** Counts how often checks were outdated. A check proves nothing if this has changed since it began. */
  readonly checkEpoch: number
  readonly clear: readonly string[]
  readonly stored: StoredInClear | undefined
  readonly isLost: boolean
  readonly undeclared: ReadonlyMap<string, readonly string[]>
  readonly isSurveyed: boolean
  readonly conversions: ConversionRecord
  /** Whether it has nothing about personal data. */
  readonly isEmpty: boolean
  /** What a process without a declaration of its own may store in the clear. */
  readonly clearData: ClearData | undefined
  readonly #facts: ReadonlyMap<string, FactHistory>
  /** See `trackedFieldsOf()`. */
  readonly #tracked: readonly FactField[]

  constructor(text = '') {
    const {
      revision = 0,
      facts = [],
      tracked = [],
      checkEpoch = 0,
      clear = [],
      stored,
      isLost = false,
      undeclared = [],
      isSurveyed = false,
      conversions = NO_CONVERSIONS,
    } = (text === '' ? {} : parseJson(text)) as ClearRecord & {
      revision?: number
      tracked?: FactField[]
      checkEpoch?: number
      facts?: [string, FactHistory][]
    }
    this.text = text
    this.revision = revision
    this.#tracked = tracked
    this.checkEpoch = checkEpoch
    this.#facts = new Map(facts)
    this.inForce = new Map(
      facts.flatMap(([fact, { versions, current }]) =>
        versions[current] ? [[fact, this.tightened(fact, versions[current])]] : [],
      ),
    )
    this.clear = clear
    this.stored = stored
    this.isLost = isLost
    this.undeclared = new Map(undeclared)
    this.isSurveyed = isSurveyed
    this.conversions = conversions
    this.isEmpty = facts.length + clear.length + undeclared.length === 0 && !isLost && !isSurveyed
    this.clearData = this.clearDataFor(this.inForce, [], undefined)
  }

  /**
   * Returns what a process may store in the clear, or undefined if that is everything. It follows the declarations in
   * `personal`, has declared `clear` itself, and has found `found` in a store that has not recorded that yet.
   */
  clearDataFor(
    personal: Declarations,
    clear: readonly string[],
    found: StoredInClear | undefined,
  ): ClearData | undefined {
    const stored = this.stored ?? found
    if (stored === undefined || personal.size === 0)
      return this.isLost ? new ClearData([], 'lost', []) : undefined
    const ended = this.facts.filter((fact) => !this.inForce.has(fact))
    return new ClearData([...this.clear, ...clear, ...ended], stored, personal.keys())
  }

  /** Identifies this history in the header of an append, in seven bits. It is 0 only for an empty history. */
  get revisionCode(): number {
    return this.revision && 1 + (this.revision % 127)
  }

  /** Every fact that was ever declared. */
  get facts(): string[] {
    return [...this.#facts.keys()]
  }

  versionsOf(fact: string): readonly DeclaredFact[] {
    return this.#facts.get(fact)?.versions ?? []
  }

  /** The versions that `stopEncrypting()` has not retired, oldest first. */
  activeVersionsOf(fact: string): readonly DeclaredFact[] {
    const { versions = [], current = ENDED, retired = 0 } = this.#facts.get(fact) ?? {}
    return current < 0 ? [] : versions.slice(Math.min(retired, current))
  }

  /** The newest version, with the former names that any version has declared. The fact must have been declared. */
  newestOf(fact: string): DeclaredFact {
    return this.withKnownNames(fact, this.versionsOf(fact).at(-1) as DeclaredFact)
  }

  /** The version that was declared last, and all newer ones. There are several after a rollback. */
  latestVersionsOf(fact: string): readonly DeclaredFact[] {
    const { versions = [], current = ENDED } = this.#facts.get(fact) ?? {}
    return current < 0 ? [] : versions.slice(current)
  }

  mayHaveEnvelopes(fact: string): boolean {
    return this.#facts.get(fact)?.current !== ENDED_WITHOUT_ENVELOPES
  }

  /** The fields that stored events have encrypted, although a later version leaves them clear. */
  encryptedFieldsOf(fact: string): readonly string[] {
    return this.#facts.get(fact)?.encrypted ?? []
  }

  /** The clear fields that stored events may have encrypted, because those events have not been read yet. */
  get unchecked(): FactField[] {
    return [...this.#facts].flatMap(([fact, { unchecked = [] }]) =>
      this.mayHaveEnvelopes(fact) ? unchecked.map((field) => [fact, field] as const) : [],
    )
  }

  /** The fields that one version leaves clear and another encrypts, and that no event is known to have encrypted. */
  get assumedClear(): FactField[] {
    return this.facts.flatMap((fact) => {
      const lists = this.versionsOf(fact).map(clearNames)
      return [...new Set(lists.flat())]
        .filter((name) => !lists.every((list) => list.includes(name)))
        .filter((name) => !this.encryptedFieldsOf(fact).includes(name))
        .map((name) => [fact, name] as const)
    })
  }

  /**
   * Returns the *tracked* fields of a fact. One version leaves such a field clear and another would encrypt it, but no
   * event is known to have it encrypted. Filters may use the field until a process records that it encrypts it.
   */
  trackedFieldsOf(fact: string): string[] {
    return this.#tracked.flatMap(([one, field]) =>
      one === fact && this.mayTrack(fact, field) ? [field] : [],
    )
  }

  /**
   * Whether a field may be tracked. A renamed field may not, because a finding covers only one of its names. Nor may a
   * field that a later version has made searchable, because programs will then search it through the blind index.
   */
  mayTrack(fact: string, field: string): boolean {
    const versions = this.activeVersionsOf(fact)
    return (
      versions
        .findLast((one) => [...one.except, ...one.searchable].includes(field))
        ?.except.includes(field) === true &&
      !this.encryptedFieldsOf(fact).includes(field) &&
      !versions.some(({ formerly = {} }) => Object.entries(formerly).flat(2).includes(field))
    )
  }

  /** Whether every one of these declarations is a version of its fact. */
  includes(declarations: Declarations): boolean {
    return [...declarations].every(([fact, declared]) => this.#indexOf(fact, declared) >= 0)
  }

  #indexOf(fact: string, declared: DeclaredFact): number {
    return this.versionsOf(fact).findIndex((one) =>
      isDeepStrictEqual(comparable(one), comparable(declared)),
    )
  }

  /**
   * Returns the history after a process has declared these facts, or the same object if that changes nothing.
   *
   * The process makes two promises. If it declares a fact again after `stopEncrypting()`, it checks all stored
   * events of that fact, so `withFindings()` will receive all their encrypted fields. And before it encrypts a field
   * that another version leaves clear, it records that, so the field can be tracked.
   */
  declaring(declarations: Declarations): DeclarationHistory {
    const dropped = [...declarations].flatMap(([fact, declared]) => {
      const versions = this.#indexOf(fact, declared) < 0 ? this.activeVersionsOf(fact) : []
      return (versions.at(-1)?.except ?? [])
        .filter((field) => !declared.except.includes(field))
        .filter((field) => !versions.some(({ searchable }) => searchable.includes(field)))
        .map((field) => [fact, field] as const)
    })
    return this.#with(
      [...declarations].map(([fact, declared]) => {
        const [known, current] = [this.versionsOf(fact), this.#indexOf(fact, declared)]
        if (current >= 0 && this.inForce.has(fact)) return [fact, { current }]
        // After `stopEncrypting()`, even a known version becomes the newest, so that users can undo a mistaken version.
        const all = [...known.filter((_, nth) => nth !== current), declared]
        const versions = all.slice(-MAX_VERSIONS)
        const next = { versions, current: versions.length - 1 }
        if (known.length > 0 && !this.inForce.has(fact))
          return [fact, { ...next, retired: next.current, encrypted: [] }]
        const { retired } = this.#facts.get(fact) ?? {}
        const forgotten = all.length - versions.length
        return [fact, { ...next, ...(retired && { retired: retired - forgotten }) }]
      }),
      [...this.#tracked, ...dropped],
      this.checkEpoch,
      // The check of a new declaration covers these envelopes too.
      { undeclared: this.#undeclaredWithout([...declarations.keys()]) },
    )
  }

  withFindings({
    encrypted = [],
    unchecked = [],
    clear = [],
    tracked = [],
    outdated = [],
  }: FieldFindings): DeclarationHistory {
    return this.#with(
      [...this.#facts].map(([fact, before]) => {
        const fieldsIn = (list: readonly FactField[]) =>
          list.flatMap(([one, field]) => (one === fact ? [field] : []))
        const found = new Set([...(before.encrypted ?? []), ...fieldsIn(encrypted)])
        const stillUnchecked = [
          ...new Set([...(before.unchecked ?? []), ...fieldsIn([...unchecked, ...outdated])]),
        ].filter((field) => !found.has(field) && !fieldsIn(clear).includes(field))
        const changes = {
          ...(found.size > 0 && { encrypted: [...found] }),
          ...((stillUnchecked.length > 0 || before.unchecked) && { unchecked: stillUnchecked }),
        }
        return [fact, changes]
      }),
      [...this.#tracked, ...tracked],
      this.checkEpoch + Number(outdated.length > 0),
    )
  }

  /** Adds facts that are declared as clear, and the findings of the first search for stored ones. Those end a loss. */
  withClear(facts: readonly string[], found: StoredInClear | undefined): DeclarationHistory {
    return this.#with([], this.#tracked, this.checkEpoch, {
      clear: [...new Set([...this.clear, ...facts])],
      stored: this.stored ?? found,
      isLost: this.isLost && found === undefined,
    })
  }

  /** Whether filters already expect envelopes of a fact that is not personal, with only these fields clear. */
  accountsFor([fact, fields]: ClearFields): boolean {
    return this.undeclared.get(fact)?.every((name) => fields.includes(name)) === true
  }

  /**
   * Adds envelopes that follow no declaration. If their fact has been declared meanwhile, the clear fields that they
   * lack are checked again instead.
   */
  withUndeclared(envelopes: readonly ClearFields[], isSurvey = false): DeclarationHistory {
    const undeclared = new Map(this.undeclared)
    const outdated: FactField[] = []
    for (const [fact, fields] of envelopes) {
      const declared = this.inForce.get(fact)
      const known = declared?.except ?? undeclared.get(fact) ?? fields
      const kept = known.filter((name) => fields.includes(name))
      if (declared === undefined) undeclared.set(fact, kept)
      else for (const name of known) if (!kept.includes(name)) outdated.push([fact, name])
    }
    const isSurveyed = this.isSurveyed || isSurvey
    return this.#with([], this.#tracked, this.checkEpoch, { undeclared, isSurveyed }).withFindings({
      outdated,
    })
  }

  withConversions(conversions: ConversionRecord): DeclarationHistory {
    return this.#with([], this.#tracked, this.checkEpoch, { conversions })
  }

  #undeclaredWithout(facts: readonly string[]): OtherFacts['undeclared'] {
    return new Map([...this.undeclared].filter(([fact]) => !facts.includes(fact)))
  }

  ending(fact: string, hasEnvelopes: boolean): DeclarationHistory {
    const current = hasEnvelopes ? ENDED : ENDED_WITHOUT_ENVELOPES
    return this.#with(
      this.#facts.has(fact) ? [[fact, { current }]] : [],
      this.#tracked.filter(([one]) => one !== fact),
      this.checkEpoch,
      { undeclared: this.#undeclaredWithout(hasEnvelopes ? [] : [fact]) },
    )
  }

  #with(
    given: readonly [string, Partial<FactHistory>][],
    fields: readonly FactField[],
    checkEpoch = this.checkEpoch,
    others: Partial<OtherFacts> = {},
  ): DeclarationHistory {
    const { clear, stored, isLost, undeclared, isSurveyed, conversions } = {
      ...(this as OtherFacts),
      ...others,
    }
    const tracked = [...new Map(fields.map((one) => [stringifyJson(one), one])).values()]
    const changes = given.map(
      ([fact, next]) => [fact, { ...this.#facts.get(fact), ...next }] as const,
    )
    const isSame = changes.every(([fact, next]) => isDeepStrictEqual(this.#facts.get(fact), next))
    const facts = [...new Map([...this.#facts, ...changes])]
    // Without a personal fact, anything may be stored, so the next declaration has to search again.
    const kept = facts.some(([, { current = ENDED }]) => current >= 0) ? stored : undefined
    const before = [this.#tracked, this.checkEpoch, this.clear, this.stored, this.isLost]
    if (
      isSame &&
      isDeepStrictEqual([tracked, checkEpoch, clear, kept, isLost], before) &&
      isDeepStrictEqual(
        [undeclared, isSurveyed, conversions],
        [this.undeclared, this.isSurveyed, this.conversions],
      )
    )
      return this
    return new DeclarationHistory(
      stringifyJson({
        revision: this.revision + 1,
        facts,
        ...(tracked.length > 0 && { tracked }),
        ...(checkEpoch > 0 && { checkEpoch }),
        ...(clear.length > 0 && { clear }),
        ...(kept && { stored: kept }),
        ...(isLost && { isLost }),
        ...(undeclared.size > 0 && { undeclared: [...undeclared] }),
        ...(isSurveyed && { isSurveyed }),
        ...(!isEmptyRecord(conversions) && { conversions }),
      }),
    )
  }

  /**
   * Combines a version with all newer versions. The result has the newest subject, leaves clear only the fields that
   * all of them leave clear, and has the searchable fields and the tags of each. So the restart of an outdated process does not undo
   * what a newer version protects or indexes.
   */
  tightened(fact: string, declared: DeclaredFact): DeclaredFact {
    const index = this.#indexOf(fact, declared)
    const newer = index < 0 ? [] : this.versionsOf(fact).slice(index + 1)
    return [declared, ...newer].map((one) => this.withKnownNames(fact, one)).reduce(tighten)
  }

  /**
   * Adds the former names that other versions have declared, except names that `declared` uses for fields of its own. If an
   * earlier version has renamed one of its searchable fields, it also adds that new name, which stored events have.
   */
  withKnownNames(fact: string, declared: DeclaredFact): DeclaredFact {
    const known = new Map(
      [...this.versionsOf(fact), declared].flatMap(({ formerly = {} }) => Object.entries(formerly)),
    )
    const listed = listedFields(declared)
    const index = this.#indexOf(fact, declared)
    const earlier = this.versionsOf(fact).slice(0, index < 0 ? undefined : index)
    const entries = listed.flatMap((field) => {
      const names = new Set([field, ...formerNames(declared, field)])
      for (const one of declared.searchable.includes(field) ? earlier : [])
        for (const name of one.searchable)
          if (known.get(name)?.includes(field) && !listed.includes(name)) names.add(name)
      // The loop also visits the names that it adds to the set, so it follows a series of renames.
      for (const name of names)
        for (const former of known.get(name) ?? []) if (!listed.includes(former)) names.add(former)
      return names.size > 1 ? [[field, [...names].slice(1)] as const] : []
    })
    return entries.length === 0 ? declared : { ...declared, formerly: Object.fromEntries(entries) }
  }
}

function tighten(older: DeclaredFact, newer: DeclaredFact): DeclaredFact {
  const kept = older.except.filter((name) => clearNames(newer).includes(name))
  const renamed = newer.except.filter((field) =>
    formerNames(newer, field).some((name) => kept.includes(name)),
  )
  return {
    subject: newer.subject,
    except: [...new Set([...kept, ...renamed])],
    searchable: [...new Set([...older.searchable, ...newer.searchable])],
    ...((older.clearTags ?? newer.clearTags) && {
      clearTags: [...new Set([...(older.clearTags ?? []), ...(newer.clearTags ?? [])])],
    }),
    ...((older.formerly ?? newer.formerly) && {
      formerly: { ...newer.formerly, ...older.formerly },
    }),
  }
}
