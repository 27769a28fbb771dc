// Crypto-shredding as a user would write it: SQLite, and AES-GCM from node:crypto with a key for each entity. The keys
// are in a file of their own, under a master key.
import { createCipheriv, createDecipheriv, randomBytes } from 'node:crypto'
import type { Setting } from '../setting.js'
import { decide, type Item, replay, type Shop, type ShopEvent } from '../shop.js'
import { committing, runAll, SqliteShop } from './sqlite.js'

export interface PersonalShop extends Shop {
  /** Reads every payload, and returns their number. */
  scan(): number | Promise<number>
  erase(entity: string): unknown
}

const CACHED_KEYS = 10_000
const NONCE_BYTES = 12
const TAG_BYTES = 16

function encrypt(key: Buffer, data: Buffer | string): Buffer {
  const nonce = randomBytes(NONCE_BYTES)
  const cipher = createCipheriv('aes-256-gcm', key, nonce)
  return Buffer.concat([nonce, cipher.update(data), cipher.final(), cipher.getAuthTag()])
}

function decrypt(key: Buffer, stored: Buffer): Buffer {
  const cipher = createDecipheriv('aes-256-gcm', key, stored.subarray(0, NONCE_BYTES))
  cipher.setAuthTag(stored.subarray(-TAG_BYTES))
  return Buffer.concat([cipher.update(stored.subarray(NONCE_BYTES, -TAG_BYTES)), cipher.final()])
}

export function shreddingShop(setting: Setting, callers: number): PersonalShop {
  const events = new SqliteShop(setting.sqlite())
  const vault = setting.sqlite()
  vault.pragma('secure_delete = ON')
  vault.exec('CREATE TABLE keys (subject TEXT PRIMARY KEY, key BLOB) WITHOUT ROWID')
  const selectKey = vault.prepare('SELECT key FROM keys WHERE subject = ?').pluck()
  const insertKey = vault.prepare('INSERT INTO keys VALUES (?, ?)')
  const deleteKey = vault.prepare('DELETE FROM keys WHERE subject = ?')
  const all = events.database.prepare('SELECT entity, payload FROM events ORDER BY position')
  // The keys are committed before the events.
  const commit = committing(events.database.transaction(vault.transaction(runAll)), callers)
  const master = randomBytes(32)
  const cache = new Map<string, Buffer>()

  function keyOf(subject: string): Buffer {
    const cached = cache.get(subject)
    if (cached) return cached
    const stored = selectKey.get(subject) as Buffer | undefined
    const key = stored ? decrypt(master, stored) : randomBytes(32)
    if (!stored) insertKey.run(subject, encrypt(master, key))
    if (cache.size >= CACHED_KEYS) cache.clear()
    cache.set(subject, key)
    return key
  }

  const open = (entity: string, stored: unknown): Item =>
    JSON.parse(decrypt(keyOf(entity), stored as Buffer).toString())
  const add = ({ entity, fact, payload }: ShopEvent) =>
    events.insert(entity, fact, encrypt(keyOf(entity), JSON.stringify(payload)))
  const read = (entity: string) =>
    events.storedPayloads(entity).map((stored) => ({ payload: open(entity, stored) }))

  return {
    read,
    append: (given) => commit(() => [given].flat().forEach(add)),
    command: (entity) => commit(() => add({ entity, ...decide(replay(read(entity))) })),
    scan() {
      const rows = all.raw(true).all() as [string, Buffer][]
      return rows.reduce((count, row) => count + Number(open(...row).n >= 0), 0)
    },
    erase(entity) {
      deleteKey.run(entity)
      cache.delete(entity)
      vault.pragma('wal_checkpoint(TRUNCATE)')
    },
  }
}
