// The calls about personal data that a limited token may make. None of them reveals anything about another tenant.

import { coded, invalidArgument } from '../core/errors/coded-error.js'
import { describe } from '../core/errors/describe.js'
import { forbiddenIfLimited, hasCode } from '../core/errors/errors.js'
import type { LimitedToken } from '../core/part.js'
import { allowLimited } from '../core/part.js'
import { ENCRYPT_DROPPED } from './declaring/calls.js'
import type { Binding, PlannedErasure } from './vault/calls.js'
import { BIND_VAULT, CHECK_ERASURE, MAX_CHECKED, READ_BINDING } from './vault/calls.js'

/** The refusal to encrypt a field names a consumer or rule, which may be that of another tenant. */
function withoutOwners(error: unknown): never {
  if (!hasCode(error, 'ERR_INVALID_ARGUMENT')) throw error
  throw invalidArgument(
    'events',
    'would encrypt a field that other programs filter on: list it in except, or leave it out',
  )
}

/** A tenant may erase the subjects that it owns as entities, and all those in a vault other than the store's. */
async function checkErasure(token: LimitedToken, erasure: PlannedErasure): Promise<void> {
  const { vault, subjects, events } = erasure ?? {}
  if (![subjects, events].every((list) => Array.isArray(list) && list.length <= MAX_CHECKED))
    throw invalidArgument('erasure', `must list up to ${MAX_CHECKED} subjects and events`)
  const outside = events.find((one) => !token.allows(String(one?.entity), String(one?.scope)))
  if (outside)
    throw forbiddenIfLimited(`Recording an erasure in ${describe(outside.entity)}`, 'append')
  const foreign = subjects.find((subject) => !token.owns(String(subject)))
  if (foreign === undefined) return
  const binding = await token.whole.writer.call(READ_BINDING, vault)
  if (binding !== undefined && binding.vault !== vault) return
  const message = `This token cannot erase ${describe(foreign)}. A limited token needs an entity pattern that covers the subject and no scope pattern, or a vault of its own while the store is bound to another.`
  throw coded('ERR_FORBIDDEN', message, { needed: 'read' })
}

/** Only a tenant that uses the store's vault knows its id. Others may have vaults of their own, and learn nothing of it. */
async function bindingTo({ whole }: LimitedToken, vault: string): Promise<Binding | undefined> {
  const binding = await whole.writer.call(READ_BINDING, vault)
  return binding?.vault === vault ? binding : undefined
}

export const LIMITED_HANDLERS = [
  allowLimited(READ_BINDING, (token, vault) => bindingTo(token, vault as string)),
  allowLimited(CHECK_ERASURE, checkErasure),
  allowLimited(BIND_VAULT, async (token, change) => {
    if (change?.previous === undefined || !(await bindingTo(token, change.next?.vault)))
      throw forbiddenIfLimited('Binding the store to a vault', 'append')
    return token.whole.writer.call(BIND_VAULT, change)
  }),
  allowLimited(ENCRYPT_DROPPED, ({ whole }, field) =>
    whole.writer.call(ENCRYPT_DROPPED, field).catch(withoutOwners),
  ),
]
