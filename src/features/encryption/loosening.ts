// A new name in `except` is either a new field, which is harmless, or one that was encrypted so far. Only the stored events
// can tell which.

import { isRecord } from '../../base/describe.js'
import { warn } from '../../base/warnings.js'
import { ENVELOPE_TYPE } from '../../log/codec/envelope.js'
import type { StoreContext } from '../../log/context.js'
import type { FactField } from '../../log/read/declaration-history.js'
import { clearNames, namesOf } from '../../log/read/declarations.js'
import { payloadBeforeUpcast } from '../../log/read/event.js'
import { LogQuery } from '../../log/read/query.js'
import type { RecordedEvent } from '../../types/index.js'
import { CODE } from './declaration-warnings.js'

/** How many of a fact's newest events are examined, because this delays a start. */
const SAMPLE = 1000

/** Warns of the fields that this process's declaration is the first to leave clear. Returns those that events have encrypted. */
export async function checkLoosening({ session, queue }: StoreContext): Promise<FactField[]> {
  const { own, history } = queue.declarations
  const encrypted: FactField[] = []
  for (const [fact, declared] of own) {
    const newest = history.versionsOf(fact).at(-1)
    if (newest === undefined || history.includes(new Map([[fact, declared]]))) continue
    const added = declared.except.filter(
      (field) => !namesOf(declared, field).some((name) => clearNames(newest).includes(name)),
    )
    if (added.length === 0) continue
    const found = new Set<string>()
    let count = 0
    try {
      const window = { backwards: true, limit: SAMPLE }
      for await (const event of new LogQuery(session, [{ fact: [fact] }], window)) {
        count++
        for (const name of encryptedFields(event)) found.add(name)
      }
    } catch {
      // An unreadable event must not stop the start. The warning below leaves the question open.
      count = SAMPLE
    }
    for (const field of added) {
      const isFound = namesOf(declared, field).some((name) => found.has(name))
      if (isFound) encrypted.push([fact, field])
      else if (count < SAMPLE) continue
      warn(
        CODE,
        `This process adds '${field}' to except for '${fact}' events, so new events keep it after an erasure. ${isFound ? 'Earlier' : 'Unless it is a new field, earlier'} events have it encrypted, and filters on it miss them.`,
      )
    }
  }
  return encrypted
}

function encryptedFields(event: RecordedEvent): string[] {
  if (event.subject === undefined || event.erased) return []
  const payload = payloadBeforeUpcast(event)
  if (!isRecord(payload)) return []
  const stored = event.contentType === ENVELOPE_TYPE ? {} : (event.json() as object)
  return Object.keys(payload).filter((name) => !Object.hasOwn(stored, name))
}
