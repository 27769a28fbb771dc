// Opens a store with the option `encryption`. Only this `Store` object gets the keys: not its threads, its engine or its server.

import { isRecord } from '../base/describe.js'
import { invalidArgument } from '../base/errors.js'
import { unlessAborted } from '../base/loop/abort.js'
import { checkSecret, keyRing, readSecret } from '../base/secrets.js'
import { readFields } from '../base/validate/options.js'
import { KeyCache } from '../features/encryption/key-cache.js'
import { Vault } from '../features/encryption/vault.js'
import { closeStore } from '../log/close.js'
import type { StoreContext } from '../log/context.js'

const ARGUMENT = 'options.encryption'

/** Returns the context of a value if it is a `Store`. */
type ContextOf = (value: unknown) => StoreContext | undefined

interface Given {
  readonly encryption?: unknown
  readonly signal?: AbortSignal | undefined
}

/** Opens a store with the other options. The keys are checked before, so that wrong ones change no file. */
export function openEncrypting<O extends Given>(
  path: string | undefined,
  options: O,
  contextOf: ContextOf,
  open: (options: O) => Promise<StoreContext>,
): Promise<StoreContext> {
  if (options.encryption === undefined) return open(options)
  const { encryption, ...others } = options
  const keys = keysOf(encryption, path, contextOf)
  return Promise.resolve(unlessAborted(keys, options.signal)).then(async (cache) =>
    attach(await open(others as O), cache),
  )
}

async function keysOf(
  options: unknown,
  path: string | undefined,
  contextOf: ContextOf,
): Promise<KeyCache> {
  // Anything else may be the keys themselves, which a message must not quote.
  if (!isRecord(options)) throw invalidArgument(ARGUMENT, 'must be an object like { keys, vault }')
  const given = readFields(options, ARGUMENT, ['keys', 'vault'])
  const secret = checkSecret(given.keys, `${ARGUMENT}.keys`)
  const store = contextOf(given.vault)
  if (store === undefined) {
    const problem = 'must be another Store: await Store.open() or Store.connect() first'
    throw invalidArgument(`${ARGUMENT}.vault`, problem)
  }
  const text = await readSecret(secret, `${ARGUMENT}.keys`, [path, store.path])
  return await KeyCache.open(new Vault(store, keyRing(text, `${ARGUMENT}.keys`)))
}

async function attach(open: StoreContext, keys: KeyCache): Promise<StoreContext> {
  if (open.info.id === keys.vault.store.info.id) {
    await closeStore(open)
    const problem = 'is the store itself, whose backups would keep erased keys: use another store'
    throw invalidArgument(`${ARGUMENT}.vault`, problem)
  }
  open.session.keys = keys
  open.queue.encryptWith(keys)
  keys.onErased(() => open.recentStates.clear())
  return open
}
