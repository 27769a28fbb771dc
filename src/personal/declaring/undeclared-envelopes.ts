// Records the envelopes that no declaration describes: those of the option `encrypt`, and those that an earlier release has
// stored. copy-recorder.ts records copies. Filters that would miss them are refused from then on.

import { JSON_ENVELOPE_TYPE } from '../../core/codec/envelope-type.js'
import { memberPath } from '../../core/codec/json.js'
import type { StoreContext } from '../../core/context.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { Task } from '../../core/loop/task.js'
import { TIMEOUTS } from '../../core/loop/timeouts.js'
import { LogQuery } from '../../core/read/query.js'
import type { Session } from '../../core/read/session.js'
import type { Window } from '../../core/read/window.js'
import { ENVELOPE_MEMBER } from '../codec/envelope.js'
import { knownDeclarations } from '../hook.js'
import type { ClearFields } from '../read/declaration-history.js'
import { DECLARE_PERSONAL } from './calls.js'
import { isEncrypted } from './loosening.js'
import { factsOf, SAMPLE } from './stored-in-clear.js'
import { checkFirstUndeclared } from './tightening.js'

/** Makes this process tell the writer before the option `encrypt` first hides a field of a fact. */
export function recordEncryptOption(store: StoreContext): void {
  knownDeclarations(store.queue).onUndeclared = async (found) => {
    // One tenant must not be able to stop the filters of all others.
    if (store.access.isLimited)
      throw invalidArgument(
        'events.encrypt',
        `would hide fields of '${found[0]}' events from filters, and this token may not tell the store so: declare the fact instead, as in ${memberPath('encryption.personal', [found[0]])} = { subject: 'entity' }`,
      )
    if (!store.access.maySaveState) return
    await checkFirstUndeclared(store, found)
    await store.writer.call(DECLARE_PERSONAL, { facts: {}, undeclared: [found] })
  }
}

/**
 * Looks once for such envelopes among the newest events of each fact, because earlier releases and a lost state log
 * have left no record. It resolves after the first attempt.
 */
export async function surveyUndeclared({ session, queue, writer }: StoreContext): Promise<void> {
  const declarations = knownDeclarations(queue)
  if (declarations.history.isSurveyed) return
  const text =
    'The store has not recorded which facts have encrypted events, so filters may miss them. It will try again:'
  const task = new Task({
    keeps: 'nothing',
    backoff: [1000, TIMEOUTS.listedRetry],
    waiting: { text },
    listedIn: session.health.conditions,
  })
  const survey = async (): Promise<number> => {
    if (session.closed) task.stop()
    else {
      const undeclared: ClearFields[] = []
      for (const fact of await factsOf(session)) {
        const isDeclared = declarations.own.has(fact) || declarations.history.facts.includes(fact)
        const clear = isDeclared ? undefined : await clearFieldsIn(session, fact, { limit: SAMPLE })
        if (clear !== undefined) undeclared.push([fact, clear])
      }
      await writer.call(DECLARE_PERSONAL, { facts: {}, undeclared, isSurvey: true })
    }
    return Number.POSITIVE_INFINITY
  }
  await survey().catch((error: unknown) => void task.run(survey, task.failed(error)))
}

/**
 * Returns the fields that no envelope of a fact in a window has encrypted, among those that one has clear.
 * Returns undefined if the window has no envelope.
 */
async function clearFieldsIn(
  session: Session,
  fact: string,
  window: Window,
): Promise<string[] | undefined> {
  const counts = new Map<string, number>()
  let [envelopes, after] = [0, -1]
  const newest = { ...window, backwards: true, decrypt: false }
  for await (const event of new LogQuery(session, [{ fact: [fact] }], newest)) {
    if (event.subject === undefined) continue
    envelopes++
    after = event.position - 1
    if (event.contentType !== JSON_ENVELOPE_TYPE) continue
    for (const name of Object.keys(event.json<object>()))
      if (name !== ENVELOPE_MEMBER) counts.set(name, (counts.get(name) ?? 0) + 1)
  }
  const clear: string[] = []
  for (const [name, count] of counts) {
    const mayBeEncrypted = () =>
      isEncrypted(session, fact, [name], { ...window, after }).catch(() => true)
    if (count === envelopes || !(await mayBeEncrypted())) clear.push(name)
  }
  return envelopes === 0 ? undefined : clear
}
