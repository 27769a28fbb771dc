// The routes about the store's vault. None of them returns a key, and limited tokens may call none.

import { checkSubject } from '../../personal/codec/envelope.js'
import { READ_BINDING } from '../../personal/vault/calls.js'
import { contextOf } from '../../store.js'
import { askErased, askStatus } from '../program/vault-port.js'
import { json, query } from './describing.js'
import type { Route } from './route.js'
import { about, COUNT, nameOf, objectOf, orNull, TEXT, UUID } from './schemas.js'

const VAULT = objectOf({
  id: UUID,
  backup: about(
    { type: 'string', enum: ['bucket', 'journal', 'none', 'unknown'] },
    'Where its keys are continuously copied to. It is unknown if the server lacks the vault, or only reads its files.',
  ),
  'bucket?': objectOf({ lagMs: COUNT, 'problem?': objectOf({ reason: TEXT, message: TEXT }) }),
})

export const VAULT_ROUTES: readonly Route[] = [
  {
    method: 'GET',
    path: '/erasures',
    right: 'read',
    id: 'erasures',
    summary: 'Reports which subjects of encrypted events are erased',
    parameters: [
      query('subject', { type: 'array', items: nameOf(255) }, 'The subjects to look up.'),
    ],
    answers: {
      200: json(
        'The requested subjects that are erased, or `null` if the server has no vault.',
        objectOf({ erased: { type: ['array', 'null'], items: TEXT } }),
      ),
    },
    async answer({ exchange, parameters, vaultPort }) {
      const subjects = parameters.getAll('subject').map((one) => checkSubject(one, 'subject'))
      exchange.json(200, { erased: vaultPort ? await askErased(vaultPort, subjects) : null })
    },
  },
  {
    method: 'GET',
    path: '/vault',
    right: 'read',
    id: 'vault',
    summary: "Reports how the store's vault is backed up",
    answers: {
      200: json(
        'The status of the vault, or `null` if the store has none.',
        objectOf({ vault: orNull(VAULT) }),
      ),
    },
    async answer({ store, exchange, vaultPort }) {
      const id = (await contextOf(store, 'stats').writer.call(READ_BINDING, ''))?.vault
      const bound = id === undefined ? null : { id, backup: 'unknown' }
      exchange.json(200, { vault: vaultPort ? await askStatus(vaultPort, id) : bound })
    },
  },
]
