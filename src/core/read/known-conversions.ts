// The renames and upcasts that an open store follows: its own options, and the store's record of those of all
// programs. The record can change at any time.

import type { RecordedEvent } from '../../types/index.js'
import { memberPath } from '../codec/json.js'
import { invalidArgument } from '../errors/errors.js'
import { stringifyJson } from '../loop/platform.js'
import type { CheckedFilter } from './checked-filter.js'
import type { Conversion } from './conversion.js'
import {
  type ConversionRecord,
  NO_CONVERSIONS,
  recordOf,
  type WrittenField,
  withProgram,
} from './conversion-record.js'
import { isOfFormerName } from './json-match.js'
import { admitsFact } from './patterns.js'
import { type DeclaredNames, type NamesByFact, withAlternatives } from './rename-alternatives.js'
import { underAllNames } from './renames.js'

/** Returns an event's payload as the program reads it, or undefined to keep the stored one. */
export interface Convert {
  (event: RecordedEvent): unknown
  /** All names of each renamed field, by fact, for readers that have no options of their own. */
  readonly allNames?: Aliases
}

type Aliases = ReadonlyMap<string, readonly (readonly string[])[]>

/** Whether a filter comes from this process, or from the store, where it serves all programs. */
export type FilterOrigin = 'own' | 'stored'

export class KnownConversions {
  /** The options `formerly` and `upcast`. */
  readonly own: Conversion | undefined
  /** Undefined if payloads are read as they are stored. */
  convert: Convert | undefined
  /**
   * The names under which payloads repeat a field, because the record has them and `own` does not rule them out. It is
   * undefined if there are none, and stays the same object until they change.
   */
  aliases: Aliases | undefined
  readonly #listeners = new Set<() => void>()
  #given: ConversionRecord
  #stored = NO_CONVERSIONS
  #written: Record<FilterOrigin, readonly WrittenField[]> = { own: [], stored: [] }
  /** For each name of a renamed field, all its names in the order in which they count. The name itself comes first. */
  #names: NamesByFact = new Map()
  readonly #ownNames: NamesByFact

  constructor(own?: Conversion) {
    this.own = own
    this.#given = recordOf(own)
    this.#ownNames = new Map(
      [...(own?.renames ?? [])].map(([fact, fields]) => [
        fact,
        new Map([...fields].map(([field, former]) => [field, [field, ...former]])),
      ]),
    )
    this.#update()
  }

  /** What this process has to record. */
  get given(): ConversionRecord {
    return this.#given
  }

  /** Gives a server the options of the program that it serves, which may be unable to record them. */
  setServed(record: ConversionRecord): void {
    this.#given = record
    this.#update()
  }

  setStored(record: ConversionRecord): void {
    if (record === this.#stored) return
    this.#stored = record
    this.#update()
  }

  /** Whether any field is renamed, or written by an upcast. */
  get hasAny(): boolean {
    return this.#written.own.length + this.#names.size > 0
  }

  /** The facts that have renamed fields. */
  get renamedFacts(): string[] {
    return [...this.#names.keys()]
  }

  /** Returns the names under which an event may store a field. The first that it has counts. */
  namesOf(fact: string, field: string): readonly string[] {
    return this.#names.get(fact)?.get(field) ?? [field]
  }

  /** Describes the aliases in the facts that `admits` accepts. The text is empty if they have none. */
  describeAliases(admits: (fact: string) => boolean): string {
    return textOf(this.aliases, admits)
  }

  /**
   * Calls back when `aliases` or the written fields have changed, which may be during a read. Returns a function that
   * unsubscribes.
   */
  watch(listener: () => void): () => void {
    this.#listeners.add(listener)
    return () => void this.#listeners.delete(listener)
  }

  /** Whether an upcast may write a field in a fact that `admits` accepts. */
  isWritten(
    field: string,
    admits: (fact: string) => boolean,
    origin: FilterOrigin = 'own',
  ): boolean {
    return this.#written[origin].some(
      ([fact, name]) => (name === null || name === field) && (fact === null || admits(fact)),
    )
  }

  /** Refuses a field whose stored value is not what programs read. `advice` says what to do instead. */
  refuseWritten(
    field: string,
    filters: readonly CheckedFilter[],
    argument: string,
    advice: string,
    origin: FilterOrigin,
  ): void {
    const admits = (fact: string) => filters.some((one) => admitsFact(one, fact))
    if (!this.isWritten(field, admits, origin)) return
    throw invalidArgument(
      argument,
      this.own?.writes === undefined || !this.isWritten(field, admits)
        ? `is among the upcast.writes of a program of this store, but ${advice}. If no program writes it any more, call store.forgetConversions() once`
        : `is among upcast.writes, but ${advice}. If the field was only renamed, write formerly: { registered: { email: 'mail' } } instead of converting it`,
    )
  }

  /** Refuses the filters of a rule or consumer that was stored before an upcast began to write one of their fields. */
  checkStored(filters: readonly CheckedFilter[], argument: string): void {
    for (const filter of filters) this.#refuseWrittenIn(filter, argument, 'stored')
  }

  #refuseWrittenIn(filter: CheckedFilter, argument: string, origin: FilterOrigin): void {
    if (isOfFormerName(filter)) return
    const advice = origin === 'own' ? UNFILTERABLE : OUTDATED
    for (const name in filter.payload)
      if (this.isWritten(name, (fact) => admitsFact(filter, fact), origin))
        this.refuseWritten(
          name,
          [filter],
          memberPath(`${argument}.payload`, [name]),
          advice,
          origin,
        )
  }

  /** Refuses a program's filters if they test a field that an upcast writes, or a name that the program never reads. */
  check(filters: readonly CheckedFilter[], argument: string, declared?: DeclaredNames): void {
    if (this.#written.own.length + this.#ownNames.size === 0) return
    for (const filter of filters) {
      const { payload } = filter
      if (payload === undefined || isOfFormerName(filter)) continue
      this.#refuseWrittenIn(filter, argument, 'own')
      for (const [fact, fields] of this.#ownNames) {
        for (const [field, names] of fields) {
          const former = names.find((name) => name !== field && Object.hasOwn(payload, name))
          if (former === undefined || !admitsFact(filter, fact)) continue
          // The store hands out the alternatives of a declaration, and a program may pass them back.
          const isTested = (one: CheckedFilter) => Object.hasOwn(one.payload ?? {}, field)
          if (declared?.hasNames(fact, names) && filters.some(isTested)) continue
          throw invalidArgument(
            memberPath(`${argument}.payload`, [former]),
            `is a former name in '${fact}' events: write '${field}', which matches the older events too, or name the other facts that you mean`,
          )
        }
      }
    }
  }

  /** Adds the alternatives for all known names of the fields that the filters test. */
  withAllNames(filters: readonly CheckedFilter[], argument: string, declared?: DeclaredNames) {
    return withAlternatives(filters, this.#names, argument, declared)
  }

  /** Adds only the alternatives for the names in this process's own `formerly`. */
  withOwnNames(filters: readonly CheckedFilter[], argument: string, declared?: DeclaredNames) {
    return withAlternatives(filters, this.#ownNames, argument, declared)
  }

  #update(): void {
    const { own } = this
    const { renamed, written } = withProgram(this.#stored, this.#given)
    const writtenBefore = stringifyJson(this.#written)
    // A program that has an upcast knows best what it reads.
    this.#written = {
      own: own?.writes === undefined ? written : this.#given.written,
      stored: written,
    }
    const names = new Map<string, Map<string, readonly string[]>>()
    const aliases = new Map<string, (readonly string[])[]>()
    const allNames = new Map<string, (readonly string[])[]>()
    for (const [fact, all] of renamed) {
      allNames.set(fact, [...(allNames.get(fact) ?? []), all])
      const ownOf = (name: string) => this.#ownNames.get(fact)?.get(name) ?? [name]
      const former = all.flatMap((name) => ownOf(name).slice(1))
      const readable = all.filter((name) => !former.includes(name))
      const fields = names.get(fact) ?? new Map<string, readonly string[]>()
      for (const name of all) fields.set(name, [...new Set([name, ...readable].flatMap(ownOf))])
      names.set(fact, fields)
      if (readable.length > 1) aliases.set(fact, [...(aliases.get(fact) ?? []), readable])
    }
    this.#names = names
    this.convert =
      allNames.size === 0 ? own : Object.assign(withAliases(own, aliases), { allNames })
    if (textOf(aliases) !== textOf(this.aliases))
      this.aliases = aliases.size === 0 ? undefined : aliases
    else if (stringifyJson(this.#written) === writtenBefore) return
    for (const listener of this.#listeners) listener()
  }
}

const textOf = (aliases: Aliases | undefined, admits = (_: string): boolean => true): string =>
  [...(aliases ?? [])]
    .filter(([fact]) => admits(fact))
    .flatMap(([fact, fields]) => fields.map((names) => stringifyJson([fact, names])))
    .sort()
    .join()

const UNFILTERABLE =
  'a filter sees only what is stored: test it in your code, or name the other facts that you mean'

const OUTDATED =
  'a filter sees only what is stored: change this one so that it does not test that field'

/** Gives a program each field under all names that its own `formerly` does not rule out. */
function withAliases(own: Convert | undefined, aliases: Aliases): Convert {
  return (event) => {
    const [payload, fields] = [own?.(event), aliases.get(event.fact)]
    if (fields === undefined) return payload
    return underAllNames(payload === undefined ? event.payload : payload, fields)
  }
}
