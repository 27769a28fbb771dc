// The entry point of `execute()`. It validates the arguments, runs the command (run-command.ts), and waits for the
// bucket if the durability requires that.

import { bucketDurability } from '../../bucket/store/durability.js'
import { requireTransactions } from '../../core/append/transaction-option.js'
import { writeUuid } from '../../core/codec/uuid.js'
import type { StoreContext } from '../../core/context.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { refuseExtraArguments } from '../../core/validate/arity.js'
import { boolean, integer, optionalSignal, readFields } from '../../core/validate/options.js'
import type { Fold } from '../../types/index.js'
import { checkFold, checkFunction } from '../fold.js'
import { inputOf } from '../input.js'
import { withDelayedAbort } from './aborting.js'
import { Command } from './command.js'
import { isJointCall, membersOf } from './joint/members.js'
import type { CommandOptions, Decide, JointMember } from './request.js'
import { runCommand } from './run-command.js'

const DEFAULT_ATTEMPTS = 10

/**
 * The options that are added to a command when a consumer's handler runs it. This idempotency key replaces the key from
 * the option `id`.
 */
export type HandlerStep = Pick<CommandOptions, 'idempotencyKey' | 'amend'>

/** Runs a command. `args` are the arguments of a call of `execute()`, not yet validated. */
export function execute(
  context: StoreContext,
  args: readonly unknown[],
  step?: HandlerStep,
): Promise<unknown> {
  try {
    const isJoint = isJointCall(args)
    const arity = isJoint ? 3 : 4
    refuseExtraArguments('execute', args, arity)
    const members = isJoint ? membersOf(context, args[0] as object) : undefined
    const fold = members?.[0]?.fold ?? checkFold(args[0] as Fold<unknown>)
    const input = members?.[0]?.input ?? inputOf(context, args[1], fold, 'execute')
    const decide = args[arity - 2] as Decide<unknown>
    checkFunction(decide, 'decide')
    const given = executeOptions(args[arity - 1], input.entity, isJoint, step)
    const { transactions } = context.queue
    transactions?.refuseInside()
    if (given.append?.transaction !== undefined)
      requireTransactions(transactions, given.append.transaction)
    const command = new Command(context, fold, input, decide, given, members)
    let noted: Promise<unknown> | undefined
    if (!given.partial) noted = members ? noteNeeds(members) : input.noteNeed(fold.name, true)
    const isToBucket = bucketDurability(context).appliesToAppend(given.append)
    const executed = isToBucket ? runToBucket(command) : runCommand(command)
    // The command does not wait for the record, so that commands keep the order of their calls.
    return noted === undefined ? executed : executed.finally(() => noted)
  } catch (error) {
    return Promise.reject(error)
  }
}

function noteNeeds(members: readonly JointMember[]): Promise<unknown> | undefined {
  const noted = members.map(({ fold, input }) => input.noteNeed(fold.name))
  return noted.some(Boolean) ? Promise.all(noted) : undefined
}

/** Waits for the bucket outside the command's turn, so that the commands on one entity share uploads. */
function runToBucket(command: Command<unknown>): Promise<unknown> {
  const { signal } = command.options
  return withDelayedAbort(signal, async (delayed) => {
    let confirmed: Promise<unknown> | undefined
    bucketDurability(command.context).refuseIfUnavailable()
    command.onStored = (receipt) => {
      confirmed = bucketDurability(command.context).after(() => receipt, delayed)
      confirmed.catch(() => {})
    }
    const executed = await runCommand(command)
    await (confirmed ?? bucketDurability(command.context).after(() => executed.receipt, signal))
    return executed
  })
}

const KEYS = ['id', 'attempts', 'signal', 'partial', 'unless', 'durability', 'transaction'] as const

function executeOptions(
  options: unknown,
  entity: string | undefined,
  isJoint: boolean,
  step: HandlerStep | undefined,
): CommandOptions {
  if (options === undefined) {
    return {
      idempotencyKey: step?.idempotencyKey,
      attempts: DEFAULT_ATTEMPTS,
      signal: undefined,
      partial: false,
      append: undefined,
      amend: step?.amend,
    }
  }
  const given = readFields(options, 'options', KEYS)
  const { id, attempts = DEFAULT_ATTEMPTS, signal, partial = false } = given
  const { unless, durability, transaction } = given
  const append =
    unless === undefined && durability === undefined && transaction === undefined
      ? undefined
      : { unless, durability, transaction }
  if (unless !== undefined && entity === undefined) {
    throw invalidArgument(
      'options.unless',
      'cannot be set for a command over a query, because the query is already its condition',
    )
  }
  return {
    idempotencyKey: step
      ? step.idempotencyKey
      : idempotencyKeyOfCommand(id, isJoint ? undefined : entity),
    attempts: integer(attempts, 'options.attempts', 1, Number.MAX_SAFE_INTEGER),
    signal: optionalSignal(signal),
    partial: boolean(partial, 'options.partial'),
    append: append as CommandOptions['append'],
    amend: step?.amend,
  }
}

const idBytes = new Uint8Array(16)

/** The key includes the entity, so the same id on another entity is a different command. Joint commands and those over queries have none. */
export function idempotencyKeyOfCommand(
  id: unknown,
  entity: string | undefined,
  argument = 'options.id',
): Uint8Array | undefined {
  if (id === undefined) return undefined
  writeUuid(idBytes, 0, id, argument)
  return Buffer.from(
    `["command","${(id as string).toLowerCase()}",${stringifyJson(entity ?? null)}]`,
  )
}
