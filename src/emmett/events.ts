// Converts events between Emmett's shape and the store's.

import { isDate } from 'node:util/types'
import { Store, uuidFrom } from '../../index.js'
import { isTemporal } from '../core/codec/lost-in-json.js'
import { describe, isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { parseJson } from '../core/loop/platform.js'
import type { NewEvent, RecordedEvent } from '../types/index.js'
import { JSON_ENCODER, type JsonEncoderOf } from './adapter-keys.js'
import type { EmmettEvent, Stored } from './types.js'

export type AnyEvent = EmmettEvent & { readonly metadata?: unknown }
export type AnyStored = Stored<EmmettEvent, bigint | string>
export type Cast = (event: AnyEvent) => AnyEvent

export type Positions = 'bigint' | 'string'

const UUID = /^[\da-f]{8}(?:-[\da-f]{4}){3}-[\da-f]{12}$/i
/** Emmett 0.43 pads positions to this length, so that they sort as text. */
const POSITION_DIGITS = 19

const membersOf = (metadata: unknown): object | undefined =>
  isRecord(metadata) ? metadata : undefined

const jsonEncoder: JsonEncoderOf = Object(Store)[JSON_ENCODER]

/** Emmett's programs expect a bigint, a `Date`, a Temporal value and a `Buffer` to be stored as Emmett's own stores write them. */
const encode = jsonEncoder((value) => {
  if (typeof value === 'bigint') return String(value)
  return isDate(value) || isTemporal(value) || Buffer.isBuffer(value)
    ? (value.toJSON() ?? undefined)
    : undefined
})

/** Converts a value to plain JSON, or throws if that would lose a part of it. */
const asJson = (value: unknown, argument: string): unknown =>
  value === undefined ? undefined : parseJson(encode(value, argument).toString())

function messageIdIn(metadata: unknown): string | undefined {
  const { messageId }: { messageId?: unknown } = membersOf(metadata) ?? {}
  return typeof messageId === 'string' && messageId !== '' ? messageId : undefined
}

/** Returns the store's id for an event that has a `messageId`, so that lookups and lineage find it by that id. */
export function idOf({ metadata }: NewEvent): string | undefined {
  const messageId = messageIdIn(metadata)
  if (messageId === undefined) return undefined
  return UUID.test(messageId) ? messageId.toLowerCase() : uuidFrom(messageId.toWellFormed())
}

export const globalPositionOf = (position: number, positions: Positions): bigint | string =>
  positions === 'string'
    ? String(position + 1).padStart(POSITION_DIGITS, '0')
    : BigInt(position + 1)

export function toNewEvent(
  entity: string,
  given: AnyEvent,
  index: number,
  downcast: Cast | undefined,
): NewEvent {
  const argument = `events[${index}]`
  if (typeof given?.type !== 'string')
    throw invalidArgument(argument, `must be an event with a type, not ${describe(given)}`)
  const { type, data, metadata } = converted(given, downcast)
  return {
    entity,
    fact: type,
    payload: asJson(data, `${argument}.data`),
    metadata: asJson(metadata, `${argument}.metadata`),
  }
}

/** Applies an upcast or a downcast, which changes the data and may add metadata. */
export function converted<E extends AnyEvent>(event: E, cast: Cast | undefined): E {
  if (cast === undefined) return event
  const { data, metadata } = cast(event)
  if (metadata === undefined) return { ...event, data }
  return { ...event, data, metadata: { ...membersOf(event.metadata), ...membersOf(metadata) } }
}

type Fields = 'id' | 'entity' | 'version' | 'position' | 'fact' | 'payload' | 'metadata'

export function toStored(event: Pick<RecordedEvent, Fields>, positions: Positions): AnyStored {
  const globalPosition = globalPositionOf(event.position, positions)
  const metadata = {
    ...membersOf(event.metadata),
    messageId: messageIdIn(event.metadata) ?? event.id,
    streamName: event.entity,
    streamPosition: BigInt(event.version + 1),
    globalPosition,
    checkpoint: globalPosition,
  }
  return {
    kind: 'Event',
    type: event.fact,
    data: (event.payload ?? {}) as Stored['data'],
    metadata,
  }
}
