// Builds the member `versions` of receipts. 'tetralog/client' uses this file too, so it must not import from Node.js.
import type { Receipt } from '../../types/appends.js'

/** Creates a Map that JSON.stringify() turns into an object with its entries, instead of `{}`. */
export function newVersions(): Map<string, number> {
  return Object.defineProperty(new Map<string, number>(), 'toJSON', versionsToJson)
}

// Defined on each map and not enumerable, so that receipts equal plain objects with plain maps.
const versionsToJson: PropertyDescriptor & ThisType<ReadonlyMap<string, number>> = {
  value(key?: string) {
    // Test runners call toJSON() without a key when they print a value, and should see the Map itself.
    return key === undefined ? this : Object.fromEntries(this)
  },
}

/** Restores a receipt that has been sent as JSON, or cloned. */
export function receiptOf(sent: Receipt): Receipt {
  const versions = newVersions()
  const entries =
    Symbol.iterator in sent.versions ? sent.versions : Object.entries<number>(sent.versions)
  for (const [entity, version] of entries) versions.set(entity, version)
  return { ...sent, versions }
}
