// Decides in one place whether a filter can see a field of a fact, given all versions of its declaration.

import type { DeclarationHistory } from './declaration-history.js'
import {
  clearNames,
  type Declarations,
  type DeclaredFact,
  searchableNames,
} from './declarations.js'
import { mixedFieldsOf } from './mixed-fields.js'

/**
 * How the events of a fact store a field. A field is `unchecked` if new events have it in the clear, and the older
 * events have not yet been read to see whether they have it encrypted.
 */
export type FieldForm = 'clear' | 'unchecked' | 'searchable' | 'mixed' | 'encrypted'

/**
 * Returns the form of a field. `trustsNewest` is for readers that encrypt nothing themselves. With it, a field counts
 * as clear if it is tracked or the newest version leaves it clear, even if another version lacks it in `except`. That
 * is safe, because a process with such a version records the field in the history before it first encrypts it.
 */
export type FormOf = (field: string, trustsNewest: boolean) => FieldForm

/**
 * Returns the forms of the fields of each fact that may have envelopes. `facts` are the declarations that the process
 * follows.
 */
export function fieldForms(
  history: DeclarationHistory,
  facts: Declarations,
  own: Declarations,
): Map<string, FormOf> {
  const forms = new Map<string, FormOf>()
  for (const [fact, declared] of facts)
    forms.set(fact, formsOfDeclared(history, fact, declared, own.get(fact)))
  for (const fact of history.facts)
    if (!facts.has(fact) && history.mayHaveEnvelopes(fact))
      forms.set(fact, formsOfEnded(history, fact))
  for (const [fact, clear] of history.undeclared) {
    const formOf = forms.get(fact) ?? (() => 'clear')
    if (!facts.has(fact))
      forms.set(fact, (field, trusts) => (clear.includes(field) ? formOf(field, trusts) : 'mixed'))
  }
  return forms
}

function formsOfDeclared(
  history: DeclarationHistory,
  fact: string,
  declared: DeclaredFact,
  own: DeclaredFact | undefined,
): FormOf {
  // A process that still uses a field's former name must also find the events that use a newer name.
  const clear = [...clearNames(declared), ...clearNames(history.tightened(fact, own ?? declared))]
  const mixed = mixedFieldsOf(history, fact, own ?? declared, own !== undefined)
  const searchable = searchableNames(declared)
  const trusted = history.inForce.has(fact) ? clearInNewest(history, fact) : []
  const formOfClear = formsOfClear(history, fact)
  const tracked = history.trackedFieldsOf(fact)
  return (field, trustsNewest) => {
    const isTrusted = trustsNewest
      ? trusted.includes(field) ||
        (tracked.includes(field) && (clear.includes(field) || !searchable.includes(field)))
      : tracked.includes(field) && clear.includes(field)
    if (!isTrusted) {
      const isEncrypted = !clear.includes(field)
      if (isEncrypted && searchable.includes(field)) return 'searchable'
      if (mixed.has(field)) return 'mixed'
      if (isEncrypted) return 'encrypted'
    }
    return formOfClear(field)
  }
}

function formsOfClear(history: DeclarationHistory, fact: string): (field: string) => FieldForm {
  const unchecked = history.unchecked.flatMap(([one, field]) => (one === fact ? [field] : []))
  return (field) => (unchecked.includes(field) ? 'unchecked' : 'clear')
}

/** Returns the names that the newest version leaves clear, and that no event is known to have encrypted. */
function clearInNewest(history: DeclarationHistory, fact: string): readonly string[] {
  const newest = history.versionsOf(fact).at(-1) as DeclaredFact
  const mixed = mixedFieldsOf(history, fact, newest, false)
  return clearNames(history.newestOf(fact)).filter((name) => !mixed.has(name))
}

/** After `stopEncrypting()`, new events are plaintext, so a field is mixed unless the older events have it clear too. */
function formsOfEnded(history: DeclarationHistory, fact: string): FormOf {
  const searchable = history.versionsOf(fact).flatMap(searchableNames)
  const clear = clearInNewest(history, fact).filter((name) => !searchable.includes(name))
  const formOfClear = formsOfClear(history, fact)
  return (field) => (clear.includes(field) ? formOfClear(field) : 'mixed')
}
