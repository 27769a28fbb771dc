// The errors that stop a projection into another database.

import { positionOf } from '../../core/codec/checkpoint.js'
import { coded, invalidArgument, type TetralogError } from '../../core/errors/errors.js'
import type { TargetState } from '../statements/target.js'

export function superseded(name: string, own: number, revision: number): TetralogError {
  const message = `The tables of '${name}' have revision ${revision}, and this process has revision ${own}. Run the newer code, or set a revision above ${revision} to rebuild them.`
  return coded('ERR_SUPERSEDED', message, { revision })
}

export function diverged(name: string, saved: TargetState, store: string): TetralogError {
  const position = positionOf(saved.checkpoint)
  const problem =
    saved.store === store
      ? `contain events up to position ${position} that the log does not have, as after a restore`
      : `were built from the store ${saved.store}, but this is the store ${store}`
  const remedy =
    saved.store === store
      ? 'pass rebuildAfterRestore: true or raise the revision'
      : 'raise the revision'
  const message = `The tables of '${name}' ${problem}. Use the right store, or ${remedy} to rebuild them.`
  return coded('ERR_CHECKPOINT_DIVERGED', message, { position })
}

const DIFFERENCES = {
  unrelated: 'a match that has nothing in common with this one',
  narrower: 'another match, which leaves out earlier events that this one selects',
  unknown: 'another match, whose filters the store no longer has',
  schema: 'another schema at the start of its search_path',
  functions: 'another reset or apply, which is running in this process',
}

export function nameTaken(name: string, difference: keyof typeof DIFFERENCES): Error {
  return invalidArgument(
    'options.name',
    `is taken: the checkpoint of '${name}' belongs to a projection with the same revision but ${DIFFERENCES[difference]}. Give each projection its own name, or raise the revision if this one replaces it`,
  )
}

export function eventsExpired(name: string): TetralogError {
  const message = `Events that the tables of '${name}' need have expired, or were lost to damage. Pass partial: true to continue without them. A rebuild then drops the rows that came from them, so back those up first.`
  return coded('ERR_HISTORY_HIDDEN', message, { entity: '', version: -1 })
}

export function entityExpired(name: string, entity: string): TetralogError {
  const message = `Events of '${entity}' have expired, and its rows in the tables of '${name}' may be their only record. Pass { partial: true } to replay it without them.`
  return coded('ERR_HISTORY_HIDDEN', message, { entity, version: -1 })
}

export function databaseClosed(name: string): TetralogError {
  return coded(
    'ERR_CLOSED',
    `The database of '${name}' was closed: close the projection first.`,
    {},
  )
}
