// Warns of values that can be stored as JSON, but that are read back as something else.
import { isFirstWarning, warn } from '../../base/warnings.js'

/** The prototypes that were already checked, so that each class is checked only once. */
const examined = new WeakSet<object>()

/** Warns once for each class whose instances would lose data, because JSON stores only their own properties. */
export function warnOfHiddenContent(instance: object, prototype: object): void {
  if (examined.has(prototype)) return
  examined.add(prototype)
  if (Array.isArray(instance)) return
  const stored = Object.keys(instance)
  const inherited: [string, PropertyDescriptor][] = []
  // The last prototype is `Object.prototype`, possibly that of another realm.
  for (let at = prototype; Object.getPrototypeOf(at) !== null; at = Object.getPrototypeOf(at))
    inherited.push(...Object.entries(Object.getOwnPropertyDescriptors(at)))
  const getters = inherited.filter(([name, { get }]) => get && !stored.includes(name))
  const isEmpty = stored.length === 0 && inherited.some(([name]) => name !== 'constructor')
  if (getters.length === 0 && !isEmpty) return
  const loss =
    getters.length === 0
      ? 'as {}'
      : `without the values of its getters (${getters.map(([name]) => name).join(', ')})`
  warn(
    'TETRALOG_VALUE_CHANGED',
    `An instance of ${prototype.constructor?.name || 'a class'} is stored ${loss}, because JSON has only its own properties. Give the class a toJSON() that returns what is to be stored.`,
  )
}

/**
 * Warns that a Date is read back as a string. The compiler cannot reject an event type that declares a `Date`, because
 * an `upcast` might convert the string back.
 */
export function warnOfDate(field: string): void {
  if (!isFirstWarning('date', field)) return
  warn(
    'TETRALOG_VALUE_CHANGED',
    `An event has a Date in its ${field}, which is read back as a string, whatever its type says. Append date.toISOString(), and declare it as a string.`,
  )
}
