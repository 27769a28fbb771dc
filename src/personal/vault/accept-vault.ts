// Implements `store.acceptVault()`, which binds a store to a vault that it would otherwise refuse, and lists the
// subjects whose keys that vault lacks.

import type { StoreContext } from '../../core/context.js'
import { fromData } from '../../core/errors/error-data.js'
import { EVERYTHING } from '../../core/read/filter.js'
import { LogQuery } from '../../core/read/query.js'
import { boolean, readFields } from '../../core/validate/options.js'
import type { AcceptedVault } from '../../types/index.js'
import { isSameBinding } from './binding-record.js'
import { ACCEPT_VAULT, READ_BINDING } from './calls.js'
import { VAULT_CALLS } from './gate.js'
import { inVault, refuseOwnVault, type Vault } from './vault.js'

export async function acceptVault(
  store: StoreContext,
  vault: Vault,
  options: unknown,
): Promise<AcceptedVault> {
  const { dryRun = false } = readFields(options ?? {}, 'options', ['dryRun'])
  const isDry = boolean(dryRun, 'options.dryRun')
  store.session.refuseIfClosed()
  refuseOwnVault(store, vault)
  if (!isDry && store.info.readOnly) {
    const message = 'The store is read-only, and acceptVault() changes it: open it for writing.'
    throw fromData({ code: 'ERR_READ_ONLY', message })
  }
  return await store.order.runBeside(VAULT_CALLS, async () => {
    await store.session.catchUp?.()
    const [withoutKey, withOtherKey] = [new Set<string>(), new Set<string>()]
    const all = new LogQuery(store.session, EVERYTHING, { decrypt: false })
    for await (const events of all.batches()) {
      const unreadable = await inVault(vault.unreadableSubjects(events))
      for (const subject of unreadable.withoutKey) withoutKey.add(subject)
      for (const subject of unreadable.withOtherKey) withOtherKey.add(subject)
    }
    const isOlder = await isOlderCopy(store, vault)
    if (!isDry) await bind(store, vault)
    return {
      subjectsWithoutKeys: [...withoutKey].sort(),
      subjectsWithOtherKeys: [...withOtherKey].sort(),
      ...(isOlder && { olderCopy: true }),
    }
  })
}

async function isOlderCopy({ writer }: StoreContext, vault: Vault): Promise<boolean> {
  const { id } = vault.store.info
  const bound = await writer.call(READ_BINDING, id)
  return bound?.vault === id && !(await inVault(vault.hasReached(bound.checkpoint)))
}

async function bind(store: StoreContext, vault: Vault): Promise<void> {
  const [{ writer }, acceptedUpTo] = [store, store.session.native.newest()]
  const { session, info } = vault.store
  const position = vault.mayWrite ? await inVault(vault.sync()) : -1
  const next = {
    vault: info.id,
    checkpoint: await inVault(session.checkpointAt(position)),
    acceptedUpTo,
  }
  let previous = await writer.call(READ_BINDING, info.id)
  do previous = await writer.call(ACCEPT_VAULT, { previous, next })
  while (!isSameBinding(previous, next))
}
