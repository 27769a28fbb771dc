// The problems of a store's consumers, and of its SQL projections, which report their status as consumers do.

import { GET_CONSUMERS } from '../consumers/calls.js'
import { revealed, withReadableError } from '../consumers/encrypted-errors.js'
import { describeOutdated, refusalOfOutdated } from '../consumers/pull/outdated.js'
import { type ConsumerRecord, decodeConsumer } from '../consumers/state/records.js'
import type { StoreContext } from '../core/context.js'
import type { Finding } from '../core/health/conditions.js'
import { now, timeoutSignal } from '../core/loop/platform.js'
import { LogQuery } from '../core/read/query.js'
import { withoutSystemEvents } from '../core/read/system-events.js'
import { dataKeys } from '../personal/hook.js'
import { vaultSessionOf } from '../personal/vault/key-cache.js'
import { outdatedTables } from '../sql/projection/outdated.js'
import type { ConsumerInfo, Problem, ProblemCode } from '../types/index.js'

/**
 * The timeout for checking whether stopped consumers have unprocessed events, in total. Without it, a filter that
 * cannot use an index could take far longer.
 */
const SEARCH_MS = 2000

/** The recent results of those searches, by consumer. A periodic check spends at most a hundredth of its time on each. */
export type Searches = Map<string, { readonly isFinished: boolean; readonly validUntil: number }>

/**
 * Lists the problems of all consumers. A read-only store cannot tell which are running, so it reports none as stopped.
 */
export async function consumerProblems(
  context: StoreContext,
  isReadOnly = false,
  searches: Searches = new Map(),
): Promise<Finding[]> {
  const problems: Finding[] = []
  let deadline: AbortSignal | undefined
  for (const [name, { validUntil }] of searches) if (validUntil <= now()) searches.delete(name)
  const hasWork = async (info: ConsumerInfo, record: ConsumerRecord): Promise<boolean> => {
    const [known, start] = [searches.get(info.name), now()]
    if (known !== undefined) return !known.isFinished
    deadline ??= timeoutSignal(SEARCH_MS)
    const found = await isFinished(context, info, record, deadline)
    searches.set(info.name, { isFinished: found, validUntil: start + 100 * (now() - start) })
    return !found
  }
  for await (const page of context.state.listAll('consumer', '')) {
    const names = page.map(({ name }) => name)
    const infos = await context.writer.call(GET_CONSUMERS, names)
    // A server may lack the keys that this process has.
    const errors = await revealed(
      dataKeys(context.session),
      infos.map((info) => info?.error ?? ''),
    )
    for (const [nth, { value }] of page.entries()) {
      const saved = infos[nth]
      if (saved === undefined) continue
      const record = decodeConsumer(value)
      const refusal = record.pull && refusalOfOutdated(record, context.session.conversions)
      // Problems end up in logs and alerts, so a message that may be personal is left encrypted.
      const info = await withReadableError(undefined, {
        ...saved,
        ...(refusal && { problem: describeOutdated(saved.name, refusal) }),
        error: saved.error && errors[nth],
      })
      const isIdle = !info.running && !isReadOnly && !hasBlockedWorker(context, info.name)
      const isStopped = isIdle && (await hasWork(info, record))
      problems.push(...(record.isExternal ? ofProjection : ofConsumer)(info, isStopped, record))
      if (record.isExternal)
        problems.push(
          ...(await outdatedTables(context, vaultSessionOf(context.session), info, record)),
        )
    }
  }
  return problems
}

/** A worker that cannot start any handler asks for no events, and reports that itself. A condition with a scope comes from an earlier check. */
const hasBlockedWorker = ({ session }: StoreContext, consumer: string): boolean =>
  session.health.conditions
    .known()
    .some(
      ({ code, name, scope }) =>
        code === 'CONSUMER_FAILING' && name === consumer && scope === undefined,
    )

/** Whether a consumer is known to have no work left, for example because it was closed at the end of the log. */
async function isFinished(
  { session, time }: StoreContext,
  { unfinished, nextDueAt, lag }: ConsumerInfo,
  { filters, after }: ConsumerRecord,
  signal: AbortSignal,
): Promise<boolean> {
  if (unfinished > 0 || (nextDueAt !== undefined && +nextDueAt <= time.now())) return false
  const query = new LogQuery(session, filters, {
    after,
    decrypt: false,
    ...(lag > 0 && { signal }),
  })
  try {
    for await (const events of query.batches())
      if (withoutSystemEvents(events, filters).length > 0) return false
    return true
  } catch {
    // The search timed out, or hit an error that the consumer would hit too, such as a checkpoint that is not in the
    // log.
    return false
  }
}

const problemOf = ({ name, error }: ConsumerInfo, code: ProblemCode, text: string): Finding => ({
  code,
  name,
  brief: text,
  message: error === undefined ? text : `${text} Its last error: ${error}`,
})

function ofConsumer(info: ConsumerInfo, isStopped: boolean, { order }: ConsumerRecord): Problem[] {
  const { name, problem, paused, pausedAt, parked, unfinished, error } = info
  const found: Problem[] = []
  const add = (code: ProblemCode, text: string) => found.push(problemOf(info, code, text))
  const remedy =
    unfinished > 0 && error !== undefined
      ? 'It failed on an event, which it will try again. Fix the cause first, and then start it'
      : 'Start it'
  if (problem !== undefined) found.push({ code: 'CONSUMER_FAILING', name, message: problem })
  if (pausedAt !== undefined) {
    const message = `The consumer '${name}' has been paused since ${pausedAt.toISOString()}, and starts no events. To continue, call consumers.resume() or pass --resume.`
    found.push({ code: 'CONSUMER_PAUSED_MANUALLY', name, message })
  }
  // Each of these would only repeat what is listed above.
  const isExplained = found.length > 0
  if (isStopped && !isExplained)
    add(
      'CONSUMER_STOPPED',
      `No process runs the consumer '${name}', and it has not reached the end of the log. ${remedy}, or remove it with consumers.delete().`,
    )
  else if (paused && !isExplained)
    add(
      'CONSUMER_PAUSED',
      `No event of the consumer '${name}' succeeds. Fix its handler, or what the handler calls. It then resumes by itself.`,
    )
  else if (order === 'log' && unfinished > 0 && parked === 0 && error !== undefined && !isExplained)
    add(
      'CONSUMER_FAILING',
      `The consumer '${name}' is retrying an event, which holds up all later ones. Fix the cause.`,
    )
  if (parked > 0)
    add(
      'DEAD_LETTERS',
      `The consumer '${name}' has ${parked} dead ${parked === 1 ? 'letter' : 'letters'}. Read them with consumers.parked(), fix the cause, and call consumers.retry() or consumers.skip().`,
    )
  const { missed, lossMark } = info
  if (lossMark !== undefined) {
    const message = `The consumer '${name}' has missed ${missed} ${missed === 1 ? 'event' : 'events'}. Such events have expired, were lost to damage or cannot be decrypted. Make up for their work if necessary, and call consumers.acknowledgeMissed() or pass --acknowledge-missed, with the loss mark ${lossMark}.`
    found.push({ code: 'EVENTS_MISSED', name, message })
  }
  return found
}

/** A SQL projection misses events only with `partial`, which consents to that. */
function ofProjection(info: ConsumerInfo, isStopped: boolean): Problem[] {
  const { name, problem, error } = info
  if (problem !== undefined) return [{ code: 'PROJECTION_FAILING', name, message: problem }]
  if (isStopped) {
    const text = `The tables of '${name}' fall behind, because no process runs that projection. Start it, or remove its entry with consumers.delete().`
    return [problemOf(info, 'PROJECTION_STOPPED', text)]
  }
  if (error === undefined) return []
  const text = `The projection '${name}' fails, and keeps trying. Fix its apply() or its database.`
  return [problemOf(info, 'PROJECTION_FAILING', text)]
}
