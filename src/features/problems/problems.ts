// Implements `problems()`. It keeps no record of its own, but asks the writer, the consumers' owners and the vault, and
// adds what only this process knows. A part that does not answer is listed too, so an empty list means that every part
// was checked.

import { messageOf } from '../../base/describe.js'
import { hasCode } from '../../base/errors.js'
import { within } from '../../base/loop/time.js'
import { TIMEOUTS } from '../../base/timeouts.js'
import { WRITER_PROBLEMS } from '../../log/calls.js'
import type { StoreContext } from '../../log/context.js'
import { readHead } from '../../log/read/single-events.js'
import { uploadStatsOf } from '../../log/stats.js'
import type { BucketStats, Problem } from '../../types/index.js'
import { KeyCache } from '../encryption/key-cache.js'
import { consumerProblems } from './of-consumers.js'
import { damageOf, failingTasksOf, journalProblemOf, unknown } from './of-writer.js'

/** Asks another thread for the vault's problems, if this context has no vault. */
type AskVault = () => Promise<Problem[]>

export async function listProblems(context: StoreContext, askVault?: AskVault): Promise<Problem[]> {
  const { session } = context
  session.refuseIfClosed()
  const gate = session.keys instanceof KeyCache ? session.keys.gate : undefined
  const ofVault = gate ? vaultProblems(gate.store, () => gate.verify()) : askVault?.()
  const [shared, vault = []] = await Promise.all([
    context.isLimited ? connectionProblems(context) : storeProblems(context, ofVault !== undefined),
    ofVault && orUnknown('vault', 2 * TIMEOUTS.problems, ofVault),
  ])
  session.refuseIfClosed()
  // In a server, a limited token's context shares the tasks of the whole store, which that token must not see.
  const own =
    context.limits === undefined
      ? [
          ...failingTasksOf(context),
          ...overdueChecksOf(context),
          ...context.stoppedProjections.list(),
        ]
      : []
  // Duplicates are removed, because an embedded store is its own writer, and so lists its failing tasks twice.
  const all = [...shared, ...vault, ...own]
  return [...new Map(all.map((one) => [`${one.code} ${one.name} ${one.message}`, one])).values()]
}

function overdueChecksOf({ queue: { declarations } }: StoreContext): Problem[] {
  if (!declarations.isCheckOverdue) return []
  return declarations.history.unchecked.map(([fact, field]) => ({
    code: 'TASK_FAILING',
    message: `Filters on '${field}' wait or are refused, because stored '${fact}' events may have that field encrypted. Keep a writing process with the keys running until it has checked them.`,
  }))
}

/** Returns the problems of a vault as problems of its store. `verify` rejects if it is the wrong vault. */
export async function vaultProblems(
  vault: StoreContext,
  verify?: () => Promise<void>,
): Promise<Problem[]> {
  const failing = (message: string): Problem => ({
    code: 'VAULT_FAILING',
    message: `In the vault: ${message}`,
  })
  try {
    const found = await listProblems(vault)
    if (found.every(({ code }) => code === 'FILES_EXPOSED')) await verify?.()
    return found.map(({ code, message }) => {
      if (code === 'UNKNOWN') return unknown('vault', `In the vault: ${message}`)
      return code === 'FILES_EXPOSED' ? { ...failing(message), code } : failing(message)
    })
  } catch (error) {
    return [failing(messageOf(error))]
  }
}

/** Returns the problems of the store as a whole, which are the same in every process that uses it. */
async function storeProblems(context: StoreContext, hasVault: boolean): Promise<Problem[]> {
  const answer = await askWriter((signal) =>
    context.writer.call(WRITER_PROBLEMS, undefined, { signal }),
  )
  if ('code' in answer) return [answer, ...damageOf(context)]
  const { problems, isReadOnly, isBoundToVault, bucket } = answer
  return [
    // A process that shares the directory reads the files itself, and may have found damage before the writer.
    ...(problems.some(({ code }) => code === 'DAMAGED') ? [] : damageOf(context)),
    ...problems,
    ...bucketProblemOf(
      uploadStatsOf(context, bucket)?.problem ?? context.session.health.bucketProblem,
    ),
    ...(isBoundToVault && !hasVault ? [NO_VAULT] : []),
    ...(await orUnknown('consumers', 2 * TIMEOUTS.problems, consumerProblems(context, isReadOnly))),
  ]
}

/**
 * Checks only the connection and the journal, because a limited token must learn nothing about the rest of the store.
 */
async function connectionProblems(context: StoreContext): Promise<Problem[]> {
  const answer = await askWriter(async () => ({ head: await readHead(context.session) }))
  return 'code' in answer ? [answer] : journalProblemOf(context)
}

/** Returns the writer's response, or the problem WRITER_UNREACHABLE if the call fails or times out. */
async function askWriter<T>(ask: (signal: AbortSignal) => Promise<T>): Promise<T | Problem> {
  const unreachable = (why: string): Problem => ({
    code: 'WRITER_UNREACHABLE',
    message: `The process that writes the store does not answer, so nothing else could be checked. Check that it runs and can be reached. ${why}`,
  })
  const controller = new AbortController()
  try {
    const timedOut = unreachable(`It was silent for ${TIMEOUTS.problems / 1000} seconds.`)
    return await within(TIMEOUTS.problems, ask(controller.signal), timedOut)
  } catch (error) {
    if (hasCode(error, 'ERR_CLOSED')) throw error
    return unreachable(messageOf(error))
  } finally {
    controller.abort()
  }
}

async function orUnknown(part: string, ms: number, found: Promise<Problem[]>): Promise<Problem[]> {
  const unchecked = (why: string) => [unknown(part, `The ${part} could not be checked. ${why}`)]
  return await within(ms, found, unchecked(`No answer came within ${ms / 1000} seconds.`)).catch(
    (error: unknown) => unchecked(messageOf(error)),
  )
}

const bucketProblemOf = (problem: BucketStats['problem']): Problem[] =>
  problem === undefined
    ? []
    : [{ code: 'BUCKET_FAILING', message: `The store cannot use its bucket. ${problem.message}` }]

const NO_VAULT = unknown(
  'vault',
  'The store has a vault, which this process has not opened. Check it in a process that has the option encryption, or as a store of its own.',
)
