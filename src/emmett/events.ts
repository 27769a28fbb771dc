// Converts events between Emmett's shape and the store's.

import { describe, isRecord } from '../base/describe.js'
import { invalidArgument, wrapThrown } from '../base/errors.js'
import { parseJson, stringifyJson } from '../base/platform.js'
import type { NewEvent, RecordedEvent } from '../types/index.js'
import type { EmmettEvent, Stored } from './types.js'

export type AnyEvent = EmmettEvent & { readonly metadata?: unknown }
export type Cast = (event: AnyEvent) => AnyEvent

const membersOf = (metadata: unknown): object | undefined =>
  isRecord(metadata) ? metadata : undefined

/** Emmett's programs expect a bigint or a Date to be stored as text. The store itself would reject them. */
function asJson(value: unknown, argument: string): unknown {
  try {
    const text = stringifyJson(value, (_, member) =>
      typeof member === 'bigint' ? String(member) : member,
    )
    return text === undefined ? undefined : parseJson(text)
  } catch (error) {
    throw wrapThrown(argument, error)
  }
}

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

export function toStored(event: Pick<RecordedEvent, Fields>): Stored {
  const globalPosition = BigInt(event.position + 1)
  const metadata = {
    ...membersOf(event.metadata),
    messageId: event.id,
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
