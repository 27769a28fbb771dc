// Implements `problems()`. It asks the writer, the consumers' owners and the vault, and adds the conditions that any
// thread, process or node has raised. A part that does not answer is listed too, so an empty list means that every part
// was checked.

import { CALL_ROLL } from '../cluster/interface/calls.js'
import type { StoreContext } from '../core/context.js'
import { messageOf } from '../core/errors/describe.js'
import { hasCode } from '../core/errors/errors.js'
import { printable } from '../core/errors/printable.js'
import { type Condition, type Finding, thisProcess } from '../core/health/conditions.js'
import { within } from '../core/loop/time.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import { readHead } from '../core/read/single-events.js'
import { dataKeys, knownDeclarations } from '../personal/hook.js'
import { KeyCache } from '../personal/vault/key-cache.js'
import { uploadStatsOf } from '../stats/stats.js'
import type { BucketStats, Problem } from '../types/index.js'
import { WRITER_PROBLEMS } from './calls.js'
import { consumerProblems, type Searches } from './of-consumers.js'
import { damageOf, journalProblemOf, unknown } from './of-writer.js'

const UNREADABLE = ['WRITER_UNREACHABLE', 'WRITER_FAILING', 'JOURNAL_FAILING', 'DAMAGED']

/** Asks another thread for the vault's problems, if this context has no vault. */
type AskVault = () => Promise<Problem[]>

/** The problems of the store as a whole, and what the writer has added to them. */
interface OfStore {
  readonly problems: readonly Finding[]
  readonly conditions?: readonly Condition[]
  readonly isBoundToVault?: boolean | undefined
  readonly ofVault?: readonly Problem[]
}

interface Asking {
  readonly searches?: Searches
  readonly lacksVault?: boolean
  /** Whether to wait for a report from the nodes that have been quiet lately. */
  readonly callsRoll?: boolean
}

/** Periodic checks pass `callsRoll: false`, because a roll call costs journal entries. */
export async function listProblems(
  context: StoreContext,
  askVault?: AskVault,
  { callsRoll = true } = {},
): Promise<Problem[]> {
  const { session } = context
  session.refuseIfClosed()
  const lacksVault = askVault === undefined && !(dataKeys(session) instanceof KeyCache)
  const [{ problems, conditions = [], isBoundToVault, ofVault = [NO_VAULT] }, ofProcess] =
    await Promise.all([
      context.access.isLimited
        ? connectionProblems(context)
        : storeProblems(context, { lacksVault, callsRoll }),
      processProblems(context, askVault),
    ])
  session.refuseIfClosed()
  const found = [...problems, ...(lacksVault && isBoundToVault ? ofVault : []), ...ofProcess]
  // In a server, a limited token's context shares the conditions of the whole store, which that token must not see.
  const raised = context.access.limits === undefined ? raisedBeside(found, context, conditions) : []
  const all = [...found, ...raised].map(({ code, name, message }) => ({
    code,
    ...(name !== undefined && { name }),
    message: printable(message),
  }))
  return [...new Map(all.map((one) => [`${one.code} ${one.name} ${one.message}`, one])).values()]
}

/** Returns the conditions that add something to what has just been found. */
function raisedBeside(
  found: readonly Problem[],
  { session }: StoreContext,
  ofWriter: readonly Condition[],
): Condition[] {
  const own = session.health.conditions
  const kinds = new Set(found.map(({ code, name }) => `${code} ${name}`))
  return [
    ...own.list().filter(({ source, scope }) => scope === undefined || source !== own.source),
    // The writer's copy of this store's conditions may be outdated.
    ...ofWriter.filter(({ source }) => source !== own.source),
  ].filter(
    ({ code, name, scope }) =>
      code !== 'WRITER_UNREACHABLE' && (scope === undefined || !kinds.has(`${code} ${name}`)),
  )
}

/** Finds what only this process can see, and passes it on to the others. */
export async function processProblems(
  context: StoreContext,
  askVault?: AskVault,
): Promise<Problem[]> {
  const { health } = context.session
  const keys = dataKeys(context.session)
  const gate = keys instanceof KeyCache ? keys.gate : undefined
  if (context.access.limits === undefined && health.checks?.isStopped === false)
    gate?.store.session.health.conditions.leaveLogToStore()
  const ofVault = gate ? vaultProblems(gate.store, () => verifyKeys(gate)) : askVault?.()
  const vault = ofVault ? await orUnknown('vault', 2 * TIMEOUTS.problems, ofVault) : []
  if (context.access.limits !== undefined) return vault
  const own = [
    ...overdueChecksOf(context),
    ...(context.access.mode !== 'embedded' && !context.access.isLimited
      ? bucketProblemOf(health.bucketProblem)
      : []),
  ]
  if (health.checks?.isStopped === false)
    health.conditions.noteFindings(
      'process',
      gate ? [...vault, ...own] : own,
      TIMEOUTS.problemCheck,
    )
  return [...vault, ...own]
}

async function verifyKeys(gate: KeyCache['gate']): Promise<void> {
  await gate.verify()
  await gate.checkMasterKeys().catch((error: unknown) => {
    if (!hasCode(error, 'ERR_KEY')) throw error
    throw new Error(`The ${thisProcess()} lacks the current master key. ${messageOf(error)}`)
  })
}

function overdueChecksOf({ session }: StoreContext): Problem[] {
  const declarations = knownDeclarations(session)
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
    const found = await listProblems(vault, undefined, { callsRoll: false })
    // The keys of a vault that cannot be read would only fail to be checked.
    if (!found.some(({ code }) => UNREADABLE.includes(code))) await verify?.()
    return found.map(({ code, message }) => {
      if (code === 'UNKNOWN') return unknown('vault', `In the vault: ${message}`)
      return code === 'FILES_EXPOSED' || code === 'ERASURE_INCOMPLETE'
        ? { ...failing(message), code }
        : failing(message)
    })
  } catch (error) {
    return [failing(messageOf(error))]
  }
}

/** Returns the problems of the store as a whole, which are the same in every process that uses it. */
export async function storeProblems(
  context: StoreContext,
  { searches, lacksVault = false, callsRoll = false }: Asking,
): Promise<OfStore> {
  // The writer of a shared vault may be another thread of this process, which has a log of its own.
  const { isLogLeftToStore } = context.session.health.conditions
  const loggedIn =
    isLogLeftToStore && context.access.mode !== 'embedded' ? thisProcess() : undefined
  const ask = () =>
    askWriter((signal) =>
      context.writer.call(WRITER_PROBLEMS, { lacksVault, loggedIn }, { signal }),
    )
  let answer = await ask()
  if (callsRoll && !('code' in answer) && (await hasCalledRoll(context))) answer = await ask()
  if ('code' in answer) return { problems: [answer, ...damageOf(context)] }
  const { problems, isReadOnly, bucket } = answer
  const ofConsumers = consumerProblems(context, isReadOnly, searches)
  return {
    ...answer,
    problems: [
      ...(problems.some(({ code }) => code === 'DAMAGED') ? [] : unconfirmedDamageOf(context)),
      ...problems,
      ...bucketProblemOf(
        uploadStatsOf(context, bucket)?.problem ?? context.session.health.bucketProblem,
      ),
      ...(await orUnknown('consumers', 2 * TIMEOUTS.problems, ofConsumers)),
    ],
  }
}

/** A call that fails counts too, because asking the writer again then shows why. */
async function hasCalledRoll({ info, writer }: StoreContext): Promise<boolean> {
  if (!info.isNode) return false
  return within(2 * TIMEOUTS.rollCall, writer.call(CALL_ROLL, undefined), true).catch(() => true)
}

/** A process that shares the directory reads the files itself, and remembers damage that the writer does not find. */
function unconfirmedDamageOf({ info: { damage } }: StoreContext): Problem[] {
  if (damage.length === 0) return []
  const message = `The ${thisProcess()} has found damage: ${damage[0]?.reason}. The writer has not, and accepts writes. Run 'tetralog verify', and restart that process if the store is intact.`
  return [{ code: 'DAMAGED', message }]
}

/**
 * Checks only the connection and the journal, because a limited token must learn nothing about the rest of the store.
 */
async function connectionProblems(context: StoreContext): Promise<OfStore> {
  const answer = await askWriter(async () => ({ head: await readHead(context.session) }))
  return { problems: 'code' in answer ? [answer] : journalProblemOf(context) }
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

export async function orUnknown(
  part: string,
  ms: number,
  found: Promise<Problem[]>,
): Promise<Problem[]> {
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
  'The store has a vault, which this process has not opened. Ask a process that has the option encryption, or its server, or check the vault as a store of its own.',
)
