// Opens a store with the option `encryption`. Only this `Store` object gets the keys. Its threads, its engine and its
// server never do.

import { readBucketRecord } from '../bucket/record.js'
import { bucketDurability } from '../bucket/store/durability.js'
import type { BucketSettings } from '../bucket/store/options.js'
import { serveVaultUploads } from '../bucket/store/vault-uploads.js'
import { offerRevealing } from '../consumers/revealing.js'
import { closeStore } from '../core/close.js'
import { memberPath } from '../core/codec/json.js'
import type { StoreContext } from '../core/context.js'
import { isRecord } from '../core/errors/describe.js'
import { invalidArgument } from '../core/errors/errors.js'
import { unlessAborted } from '../core/loop/abort.js'
import type { Conversion } from '../core/read/conversion.js'
import { readHead } from '../core/read/single-events.js'
import { boolean, type Fields, readFields } from '../core/validate/options.js'
import { suggest } from '../core/validate/suggestion.js'
import { checkSecret, keyRing, readSecret } from '../files/secrets.js'
import { recentStates } from '../folds/recent-states.js'
import { recordOwnDeclaration } from '../personal/declaring/declaring.js'
import { knownDeclarations, personalData, personalHook } from '../personal/hook.js'
import type { DeclarationHistory } from '../personal/read/declaration-history.js'
import {
  checkClearFacts,
  checkOwnDeclarations,
  type Declarations,
  fieldLists,
  withFormerNames,
} from '../personal/read/declarations.js'
import { VaultGate } from '../personal/vault/gate.js'
import { KeyCache } from '../personal/vault/key-cache.js'
import { BlindIndexSearch } from '../personal/vault/search.js'
import { inVault, refuseOwnVault, Vault } from '../personal/vault/vault.js'
import { refuseLessDurable, type Survival, survivalOf } from '../personal/vault/vault-durability.js'
import { sharedOptions } from '../remote/shared/options.js'
import type { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'
import { programSchemas } from '../schemas/payloads/payload-schemas.js'

const ARGUMENT = 'options.encryption'
const KEYS = ['keys', 'vault', 'personal', 'clear', 'vaultIsBackedUp'] as const

/** Returns the context of a value if it is a `Store`. */
export type ContextOf = (value: unknown) => StoreContext | undefined

interface EncryptingOptions {
  readonly encryption?: unknown
  readonly schemas?: PayloadSchemas | undefined
  readonly signal?: AbortSignal | undefined
  readonly bucket?: BucketSettings | undefined
  readonly node?: unknown
  readonly upcast?: Conversion | undefined
  readonly readOnly?: boolean | undefined
}

/**
 * Calls `open` without the option `encryption`, then attaches the vault. The keys are checked first, so that wrong ones
 * change no file.
 */
export function openEncrypting<O extends EncryptingOptions>(
  path: string | undefined,
  options: O,
  contextOf: ContextOf,
  open: (options: O) => Promise<StoreContext>,
): Promise<StoreContext> {
  if (options.encryption === undefined) return open(options)
  const { encryption, ...others } = options
  const opening = async (): Promise<StoreContext> => {
    const { declared, clearFacts, isBackedUp } = checkDeclarations(options)
    const vault = await unlessAborted(
      vaultOf(encryption, path, contextOf, ARGUMENT),
      options.signal,
    )
    const { bucket } = options
    // A process that creates no keys can lose none.
    const checkVault = (store: Survival, mayAppend: boolean): void => {
      if (mayAppend && vault.mayWrite && !isBackedUp) refuseLessDurable(vault.store, store)
    }
    // The options are checked before any file is created. Only an open store knows the settings of another writer.
    const hasCopy = bucket !== undefined || options.node !== undefined
    checkVault({ isOnDisk: path !== undefined, hasCopy }, !options.readOnly)
    if (bucket !== undefined) await refusePrefixOfVault(bucket, vault.store)
    const channel = bucket && serveVaultUploads(vault.store)
    const withChannel = channel && { bucket: { ...bucket, vaultChannel: channel.name } }
    const store = await open({ ...others, ...withChannel } as O).catch((error: unknown) => {
      channel?.close()
      throw error
    })
    store.shutdown.onClosed = channel?.close
    try {
      checkVault(survivalOf(store), !store.info.readOnly && !store.access.hasReadToken)
      await unlessAborted(attachVault(store, vault, declared, clearFacts), options.signal)
      return store
    } catch (error) {
      await closeStore(store).catch(() => {})
      throw error
    }
  }
  return opening()
}

/** `declared` is undefined if the program has no option `personal`. */
function checkDeclarations({ encryption, upcast, schemas }: EncryptingOptions) {
  const {
    personal,
    clear,
    vaultIsBackedUp = false,
  } = (isRecord(encryption) ? encryption : {}) as Fields<(typeof KEYS)[number]>
  const declared =
    personal === undefined
      ? undefined
      : checkOwnDeclarations(personal, `${ARGUMENT}.personal`, upcast?.renames)
  const clearFacts = checkClearFacts(clear, `${ARGUMENT}.clear`, declared ?? new Map())
  const isBackedUp = boolean(vaultIsBackedUp, `${ARGUMENT}.vaultIsBackedUp`)
  if (declared !== undefined) refuseUnknownFacts(declared, schemas)
  return { declared, clearFacts, isBackedUp }
}

/**
 * Checks whatever needs no vault, for a store that is opened before its vault, so that a mistake creates no store.
 * Returns the option `encryption` with the text of its keys, which are thus read only once.
 */
export async function checkBeforeVault(path: string, options: EncryptingOptions): Promise<object> {
  checkDeclarations(options)
  const fields = readFields(options.encryption, ARGUMENT, KEYS)
  const argument = `${ARGUMENT}.keys`
  const reading = readSecret(checkSecret(fields.keys, argument), argument, [path])
  const keys = await unlessAborted(reading, options.signal)
  keyRing(keys, argument)
  return { ...fields, keys }
}

async function refusePrefixOfVault(
  { location }: BucketSettings,
  vault: StoreContext,
): Promise<void> {
  const record =
    vault.path === undefined ? undefined : await readBucketRecord(vault.path).catch(() => undefined)
  if (record?.url === location.label)
    throw invalidArgument(
      'options.bucket.url',
      "is also the vault's: use a separate prefix for each",
    )
}

/** Reads the master keys, and checks them against the vault. `path` is the directory of the store, not of the vault. */
export async function vaultOf(
  options: unknown,
  path: string | undefined,
  contextOf: ContextOf,
  argument: string,
): Promise<Vault> {
  // Any other value may be the keys themselves, so the message must not quote it.
  if (!isRecord(options)) throw invalidArgument(argument, 'must be an object like { keys, vault }')
  const fields = readFields(options, argument, KEYS)
  const secret = checkSecret(fields.keys, `${argument}.keys`)
  const store = contextOf(fields.vault)
  if (store === undefined) {
    const problem =
      'must be another Store: await Store.open() or Store.connect() first. Only a store with postgresJournal() has a default vault'
    throw invalidArgument(`${argument}.vault`, problem)
  }
  const text = await readSecret(secret, `${argument}.keys`, [path, store.path])
  return await Vault.open(store, keyRing(text, `${argument}.keys`))
}

function refuseUnknownFacts(declared: Declarations, schemas: PayloadSchemas | undefined): void {
  const fact = [...declared.keys()].find((one) => schemas?.facts.includes(one) === false)
  if (fact === undefined) return
  const argument = memberPath(`${ARGUMENT}.personal`, [fact])
  throw invalidArgument(
    argument,
    'names a fact without a schema',
    suggest(fact, schemas?.facts ?? []),
  )
}

/**
 * Checks the declared fields against the schemas. `except` and `searchable` may also keep names that only older events
 * have. Returns the facts that could be checked, because their schemas list their fields.
 */
function verifiedFacts(
  declared: Declarations,
  schemas: PayloadSchemas | undefined,
  history: DeclarationHistory,
): Set<string> {
  const verified = new Set<string>()
  for (const [fact, own] of declared) {
    const argument = memberPath(`${ARGUMENT}.personal`, [fact])
    const fields = schemas?.fieldsOf(fact)
    if (fields === undefined) continue
    for (const list of ['subject', 'except', 'searchable'] as const) {
      const older =
        list === 'subject'
          ? []
          : [
              ...history.versionsOf(fact).flatMap((one) => one[list]),
              ...withFormerNames(own, fields),
            ]
      const name = fieldLists(own)[list].find(
        (one) => !fields.includes(one) && !older.includes(one),
      )
      if (name === undefined) continue
      const problem = `names the field '${name}', which the schema of '${fact}' does not have`
      throw invalidArgument(`${argument}.${list}`, problem, suggest(name, fields))
    }
    verified.add(fact)
  }
  return verified
}

async function attachVault(
  store: StoreContext,
  vault: Vault,
  given: Declarations | undefined,
  clear: readonly string[],
): Promise<void> {
  refuseOwnVault(store, vault)
  const declared: Declarations = given ?? new Map()
  const { session, queue } = store
  const declarations = knownDeclarations(queue)
  const verified = verifiedFacts(declared, programSchemas(queue), declarations.history)
  bucketDurability(store).vault = bucketDurability(vault.store)
  if (bucketDurability(store).level === 'default' && !store.access.hasReadToken)
    bucketDurability(store).refuseIfUnavailable()
  const gate = new VaultGate(store, vault)
  const keys = new KeyCache(gate, await inVault(readHead(vault.store.session)))
  const search = new BlindIndexSearch(store, keys)
  declarations.setOwn(declared, clear, search)
  personalHook(session).useKeys(keys, {
    isVerified: (fact) => verified.has(fact),
    isLimited: store.access.isLimited,
  })
  keys.onErased((key) => recentStates(store).deleteWith(key))
  await gate.verify()
  if (sharedOptions(store) !== undefined) offerRevealing(store)
  const loadIndexKey = async (): Promise<void> => {
    const facts = [...(personalData(session)?.facts.values() ?? [])]
    if (facts.some(({ searchable }) => searchable.length > 0)) await search.loadKey()
  }
  // If this fails, the first call that needs the key reports it, and loads it again.
  declarations.watch(() => void loadIndexKey().catch(() => {}))
  await loadIndexKey()
  await recordOwnDeclaration(store, given !== undefined)
}
