// Admits the appends of RPC clients: applies the server's schemas, and searches for costly conditions in advance. These appends
// arrive packed as bytes, so they need their own code. The other protocols apply the same rules to event objects.

import { eventBounds, payloadsSought } from '../core/addon/binding.js'
import { APPEND, EVENT, EVENT_FLAG } from '../core/addon/layouts.js'
import { ConditionValues } from '../core/append/condition-values.js'
import { EventPacker } from '../core/append/event-packer.js'
import { removeGuardToken } from '../core/append/guard.js'
import { endsOf, hasConditions, joinStaged, refuseAppend, viewOf } from '../core/append/packed.js'
import {
  eventsOf,
  payloadAt,
  tagsOf,
  type UnpackedEvent,
  unpack,
} from '../core/append/packed-events.js'
import type { UncheckedEvent } from '../core/append/payload-checks.js'
import { schemaInputOf } from '../core/append/payload-checks.js'
import { withReasons } from '../core/append/receipt.js'
import { APPEND_CALL } from '../core/calls/declared.js'
import type { CallDeclaration, Writer } from '../core/calls/writer.js'
import { isEnvelopeType } from '../core/codec/envelope-type.js'
import { Packer } from '../core/codec/packer.js'
import type { StoreContext } from '../core/context.js'
import { type ErrorData, fromData, toData } from '../core/errors/error-data.js'
import { closed, invalidArgument, PAYLOAD_MAX_BYTES } from '../core/errors/errors.js'
import { parseJson } from '../core/loop/platform.js'
import { packingBudget, type TurnOwner } from '../core/loop/turn-budget.js'
import { turnsOf } from '../core/read/read-turns.js'
import type { Session } from '../core/read/session.js'
import { checkEnvelope, checkPersonal } from '../personal/append/raw-envelopes.js'
import type { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'
import type { JsonMatch } from '../types/index.js'
import { type AdmittedConditions, admitConditions } from './core/conditions.js'
import { outputsOf } from './core/schema-outputs.js'
import { refuseWrongGuesses } from './rpc-guesses.js'
import { withRepeats } from './rpc-repeats.js'

export interface AdmittedClient {
  /** The store as the client sees it. */
  readonly context: StoreContext
  /** Aborts when its connection has ended. */
  readonly signal: AbortSignal
  readonly channel: { readonly isOpen: boolean }
}

/** Returns the writer for one connection. Its writes keep their order, however long their admission takes. */
export function admittingWriter(
  whole: Session,
  schemas: PayloadSchemas | undefined,
  { context, signal, channel }: AdmittedClient,
): Writer {
  const { writer, session } = context
  /** Set while an earlier call is still being admitted. Later calls wait for it. */
  let previous: Promise<unknown> | undefined
  const conditionsOf = (submission: Uint8Array) =>
    admitConditions(whole, session, submission, () => signal)

  /** Resolves once the call is passed on. `searching` is the admission of its conditions, if that has begun. */
  async function begin<Args, Result, C>(
    declared: CallDeclaration<Args, Result, C>,
    args: Args,
    call: C | undefined,
    searching: Promise<AdmittedConditions> | undefined,
  ): Promise<{ readonly result: Promise<unknown> }> {
    const given = declared.appendsOf?.(args)
    if (!given) return { result: writer.call(declared, args, call) }
    const admitted = await (searching ?? conditionsOf(given))
    const errors = new Map<number, ErrorData>()
    for (const [nth, error] of admitted?.errors ?? []) errors.set(nth, toData(error))
    const submission = schemas
      ? await validateSubmission(given, schemas, errors, turnsOf(signal))
      : given
    // Its client may have sent it again meanwhile, and a late original would be stored a second time.
    if (!channel.isOpen) throw closed()
    if (declared.name === APPEND_CALL.name) {
      const appending = writer.call(APPEND_CALL, submission)
      const explained = (packed: Uint8Array) => {
        const outcomes = withReasons(packed, errors)
        return schemas ? withRepeats(outcomes, given, submission, session, schemas) : outcomes
      }
      return { result: appending.then(explained) }
    }
    const [error] = errors.values()
    if (error !== undefined) throw fromData(error)
    const members = Object.entries(args as object).map(([name, value]) => [
      name,
      value === given ? submission : value,
    ])
    return { result: writer.call(declared, Object.fromEntries(members), call) }
  }

  return {
    ...writer,
    call(declared, args, call) {
      if (declared.name === APPEND_CALL.name) refuseWrongGuesses(context, args as Uint8Array)
      const { refusal } = context.queue.unvalidated
      if (refusal !== undefined && hasEvents(declared.appendsOf?.(args))) throw refusal()
      let searching: Promise<AdmittedConditions> | undefined
      if (previous === undefined) {
        const given = declared.appendsOf?.(args)
        searching = given ? conditionsOf(given) : undefined
        if (!given || (searching ?? schemas) === undefined) return writer.call(declared, args, call)
      }
      const begun = previous
        ? previous.then(() => begin(declared, args, call, undefined))
        : begin(declared, args, call, searching)
      const passed: Promise<void> = begun.then(ignore, ignore).then(() => {
        if (previous === passed) previous = undefined
      })
      previous = passed
      return begun.then(({ result }) => result as never)
    },
  }
}

const hasEvents = (submission: Uint8Array | null | undefined): boolean =>
  submission != null &&
  [0, ...endsOf(submission).slice(0, -1)].some(
    (start) => viewOf(submission).getUint32(start + APPEND.eventCount, true) > 0,
  )

const ignore = (): void => {}

/** Applies the schemas to each append of a submission, and records failures in `errors` by the index of the append. */
async function validateSubmission(
  given: Uint8Array,
  schemas: PayloadSchemas,
  errors: Map<number, ErrorData>,
  owner: TurnOwner,
): Promise<Uint8Array> {
  const appends: Uint8Array[] = []
  let start = 0
  for (const end of endsOf(given)) {
    const append = Buffer.from(given.buffer, given.byteOffset + start, end - start)
    const bounds = eventBounds(append)
    try {
      appends.push(await validateAppend(append, bounds, schemas, owner))
    } catch (error) {
      refuseAppend(append, 0)
      errors.set(appends.length, { ...toData(error), written: false })
      appends.push(append)
    }
    start = end
  }
  return Buffer.concat(appends)
}

/** Returns the append with the outputs of the schemas as its payloads. */
async function validateAppend(
  append: Buffer,
  bounds: Uint32Array,
  schemas: PayloadSchemas,
  owner: TurnOwner,
): Promise<Uint8Array> {
  const given = eventsOf(append, bounds)
  const events = await validateEvents(given, schemas, owner)
  if (events.every((event, nth) => event === given[nth])) return append
  if (hasConditions(append)) await refuseChangedValues(append, given, events, owner)
  // The client may have applied the same schema. That is harmless unless a second run changes more.
  for (const [nth, event] of events.entries()) {
    if (event === given[nth]) continue
    refuseChangedExport(given[nth] as Buffer, event, schemas, `events[${nth}].payload`)
    const [again] = await validateEvents([event], schemas, owner).catch(() => [event])
    if (again === event) continue
    throw invalidArgument(
      `events[${nth}].payload`,
      'has a schema on the server that changes its own output, so it could be transformed twice: make the schema idempotent',
    )
  }
  removeGuardToken(append)
  return joinStaged([append.subarray(0, bounds[0]), ...events, append.subarray(bounds.at(-1))])
}

/** An import must change nothing, but a client cannot be trusted to store what the schemas would change. */
function refuseChangedExport(
  given: Buffer,
  validated: Buffer,
  schemas: PayloadSchemas,
  argument: string,
): void {
  if ((given.readUInt8(EVENT.flags) & EVENT_FLAG.exported) === 0) return
  const payloadOf = ({ payload, contentType }: UnpackedEvent) => schemaInputOf(payload, contentType)
  const [input, output] = [unpack(given), unpack(validated)]
  if (schemas.isOnlyRenamed(input.fact, payloadOf(input), payloadOf(output))) return
  throw invalidArgument(
    argument,
    `comes from an export, but the server's schema of '${input.fact}' would strip, add or change a field. Import into the store's directory, which keeps the event as it is`,
  )
}

/** Throws if a condition looks for a value that the server's schema has changed. */
async function refuseChangedValues(
  append: Buffer,
  given: readonly Buffer[],
  validated: readonly Buffer[],
  owner: TurnOwner,
): Promise<void> {
  const byFact = new Map<string, ConditionValues>()
  for (const [nth, event] of validated.entries()) {
    if (event === given[nth]) continue
    const [{ fact, ...input }, output] = [unpack(given[nth] as Buffer), unpack(event)]
    const sought = byFact.get(fact) ?? new ConditionValues()
    if (!byFact.has(fact))
      sought.add(
        payloadsSought(append, fact).map((json) => ({ payload: parseJson(json) as JsonMatch })),
      )
    byFact.set(fact, sought)
    if (sought.isEmpty) continue
    const before = sought.capture(schemaInputOf(input.payload, input.contentType))
    sought.refuseChanged(
      fact,
      before,
      schemaInputOf(output.payload, output.contentType),
      `events[${nth}]`,
    )
    if (packingBudget.isSpentSampled()) await packingBudget.nextTurn(owner)
  }
}

/** Takes and returns packed events. One that its schema leaves as it is stays the same object. */
async function validateEvents(
  packed: readonly Buffer[],
  schemas: PayloadSchemas,
  owner: TurnOwner,
): Promise<Buffer[]> {
  const events: UncheckedEvent[] = []
  for (const bytes of packed) {
    const event = unpack(bytes)
    const declared = schemas.personal?.get(event.fact)
    if (declared !== undefined)
      checkPersonal({ ...event, tags: tagsOf(bytes) }, [declared], `events[${events.length}]`)
    events.push(event)
    if (packingBudget.isSpentSampled()) await packingBudget.nextTurn(owner)
  }
  const results = [...packed]
  for (const [nth, output] of (await outputsOf(schemas, events, owner)).entries()) {
    const event = events[nth] as UncheckedEvent
    const { fact, payload, contentType } = event
    if (isEnvelopeType(contentType) && !schemas.personal?.has(fact))
      checkEnvelope(event, undefined, `events[${nth}]`)
    if (output === payload) continue
    results[nth] = withPayload(packed[nth] as Buffer, output, contentType, nth)
    if (packingBudget.isSpentSampled()) await packingBudget.nextTurn(owner)
  }
  return results
}

const packer = new Packer()
const eventPacker = new EventPacker(packer, PAYLOAD_MAX_BYTES)

function withPayload(
  event: Buffer,
  payload: unknown,
  type: string | undefined,
  index: number,
): Buffer {
  const contentType = event.readUInt32LE(EVENT.contentTypeLength) > 0 ? type : undefined
  packer.reset()
  eventPacker.begin(false, undefined)
  eventPacker.write({ entity: '', fact: '', contentType, payload }, index)
  const written = Buffer.from(packer.written())
  const bytes = written.subarray(payloadAt(written))
  const result = Buffer.concat([event.subarray(0, payloadAt(event)), bytes])
  result.writeUInt8(written.readUInt8(EVENT.usualType), EVENT.usualType)
  result.writeUInt32LE(bytes.length, EVENT.payloadLength)
  return result.equals(event) ? event : result
}
