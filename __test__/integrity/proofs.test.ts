// Signed heads and proofs of a store, as 'tetralog/proof' sees them.
import { createHash } from 'node:crypto'
import { cpSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { generateKey, generateSigner, Store, type StoreOptions } from '../../index.js'
import { verifyConsistency, verifyEvent, verifyHead } from '../../src/proof/index.js'
import { MemoryJournal } from '../cluster/memory-journal.js'
import { overwrite } from '../helpers/damage.js'
import { keys, SIGNING, signer, verifier } from '../helpers/keys.js'
import { refused, rejected, rejectedArgument } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { connected } from '../remote/processes.js'

const open = (folder = temporaryFolder(), options?: StoreOptions) =>
  openStore(folder, { ...SIGNING, segmentMaxBytes: 1 << 20, ...options })

const sha256 = (...parts: Uint8Array[]) =>
  createHash('sha256').update(Buffer.concat(parts)).digest()

/** Computes the root level by level, unlike the engine and the verifier. */
function rootOf(links: readonly Uint8Array[]): Uint8Array {
  let level = links.map((link) => sha256(Buffer.of(0), link))
  while (level.length > 1) {
    level = level.flatMap((left, nth) => {
      const right = level[nth + 1]
      return nth % 2 === 1 ? [] : [right ? sha256(Buffer.of(1), left, right) : left]
    })
  }
  return new Uint8Array(level[0] ?? sha256())
}

const linksOf = async (store: Store) => (await store.all().toArray()).map(({ link }) => link)

test('each head has the root over all links, and extends every earlier one', async () => {
  const store = await open()
  const heads: [number, string][] = []
  for (const size of [0, 1, 2, 3, 7, 255, 256, 257, 512, 770, 1024, 2309]) {
    await store.append(eventsOf(`e${size}`, size - (await store.head()) - 1))
    const head = await store.signHead()
    const root = rootOf(await linksOf(store))
    expect(verifyHead(head, verifier)).toEqual({ origin: 'example.com/shop', size, root })
    heads.push([size, head])
  }
  for (const [to, newer] of heads.slice(-5)) {
    for (const [from, older] of heads.filter(([size]) => size <= to))
      verifyConsistency(older, newer, await store.proveConsistency(from, to), verifier)
    for (const position of [0, 255, 256, to - 1]) {
      const proved = verifyEvent(await store.proveEvent(position, to), verifier)
      expect(proved).toMatchObject({ position, head: newer })
    }
  }
})

test('a proof has every field of its event', async () => {
  const store = await Store.memory(SIGNING)
  await store.append([
    {
      entity: 'ü',
      fact: '\ufeffplaced',
      scope: 'a/b',
      tags: ['y', 'x'],
      payload: { n: 1 },
      metadata: { by: 'ada' },
    },
    { entity: 'other', fact: 'f', clock: new Uint8Array() },
    { entity: 'ü', fact: 'g', payload: new Uint8Array(5000).fill(7), metadata: new Uint8Array(3) },
  ])
  const metadata = ['{"by":"ada"}', '', '\0\0\0'].map((text) => new TextEncoder().encode(text))
  for (const stored of await store.all().toArray()) {
    const { position, entity, fact, scope, version, id, tags, recordedAtUs, contentType } = stored
    expect(verifyEvent(await store.proveEvent(position), verifier)).toEqual({
      head: await store.signHead(),
      position,
      link: new Uint8Array(stored.link),
      event: {
        ...{ entity, fact, scope, version, id, tags, recordedAtUs, contentType },
        clock: new Uint8Array(stored.clock),
        payload: new Uint8Array(stored.bytes()),
        metadata: metadata[position],
      },
    })
  }
  await store.close()
})

test('a proof with any changed character, or a longer or shorter line, is refused', {
  tags: 'slow',
}, async () => {
  const store = await open()
  await store.append([...eventsOf('a', 2), { entity: 'a', fact: 'f', payload: 'x', metadata: 1 }])
  const proof = await store.proveEvent(2)
  const refuses = (text: string) => refused(() => verifyEvent(text, verifier), 'ERR_PROOF')
  // White space after the last line does not count.
  for (let at = 0; at < proof.length - 1; at++) {
    const [before, after] = [proof.slice(0, at), proof.slice(at + 1)]
    refuses(before + String.fromCharCode(proof.charCodeAt(at) ^ 1) + after)
    if (proof[at] !== '\n') continue
    refuses(before + after)
    refuses(before.slice(0, -1) + proof.slice(at))
    refuses(`${before}0${proof.slice(at)}`)
  }
  for (const end of [proof.slice(0, -2), `${proof.trimEnd()}0`, `${proof}0\n`]) refuses(end)
})

test('a deleted or redacted event is proved by its link alone, and compaction changes no head', async () => {
  const folder = temporaryFolder()
  const store = await open(folder)
  const secret = { fact: 'f', payload: { name: 'Ada' } }
  await store.append(eventsOf('gone', 700))
  await store.append([
    { entity: 'redacted', ...secret },
    ...eventsOf('old', 2),
    { entity: 'kept', ...secret },
  ])
  const [links, head, earlier] = [
    await linksOf(store),
    await store.signHead(),
    await store.proveEvent(700),
  ]
  await store.delete('gone')
  await store.redact('redacted', { members: ['name'] })
  await store.retention.set({ name: 'rule', match: { entity: 'old' }, maxCount: 1 })
  const check = async (own: Store): Promise<void> => {
    for (const position of [0, 300, 699, 700, 701]) {
      const link = new Uint8Array(links[position] as Uint8Array)
      expect(verifyEvent(await own.proveEvent(position), verifier)).toEqual({
        head,
        position,
        link,
      })
    }
    expect(verifyEvent(await own.proveEvent(702), verifier).event?.version).toBe(1)
    expect(await own.verify({ since: head })).toMatchObject({ ok: true })
  }
  await check(store)
  await store.compact()
  await store.close()
  rmSync(join(folder, 'runs/tree'))
  await check(await open(folder))
  expect(verifyEvent(earlier, verifier).event?.entity).toBe('redacted')
})

test('the file of the tree is used again, and nothing wrong in it gets signed', async () => {
  const folder = temporaryFolder()
  const file = join(folder, 'runs/tree')
  const headAfter = async (change: () => void, options?: StoreOptions): Promise<string> => {
    change()
    await using store = await open(folder, options)
    return await store.signHead()
  }
  const store = await open(folder)
  await store.append(eventsOf('a', 1100))
  const head = await store.signHead()
  await store.close()
  const [whole, { mtimeMs }] = [readFileSync(file), statSync(file)]
  expect([await headAfter(() => {}), statSync(file).mtimeMs]).toEqual([head, mtimeMs])
  const changed = whole.map((byte, at) => (at % 48 === 0 ? byte ^ 1 : byte))
  for (const bytes of [changed, whole.subarray(48), whole.subarray(0, 100)]) {
    expect(await headAfter(() => writeFileSync(file, bytes), { readOnly: true })).toBe(head)
    expect(readFileSync(file).equals(bytes)).toBe(true)
    expect(await headAfter(() => {})).toBe(head)
    expect(readFileSync(file).equals(whole)).toBe(true)
  }
})

test('since notices a rollback and another history, even with the tree of the right one', async () => {
  const [folder, copy] = [temporaryFolder(), temporaryFolder()]
  const store = await open(folder)
  await store.append(eventsOf('a', 300))
  const common = await store.signHead()
  await store.backup(copy)
  await store.append(eventsOf('a', 212))
  const since = await store.signHead()
  await store.close()
  const diverges = async (): Promise<void> => {
    const fields = { position: 511 }
    await rejected(
      () => open(copy, { integrity: { keys, since } }),
      'ERR_CHECKPOINT_DIVERGED',
      fields,
    )
    await using keyless = await Store.open(copy, { readOnly: true })
    await rejected(() => keyless.verify({ since }), 'ERR_CHECKPOINT_DIVERGED', fields)
    expect(await keyless.verify({ since: common })).toMatchObject({ ok: true, authenticated: 0 })
  }
  await diverges()
  const forked = await open(copy, { integrity: { keys, signer, since: common } })
  await forked.append(eventsOf('b', 300))
  const [other, proof] = [await forked.signHead(), await forked.proveConsistency(512, 600)]
  refused(() => verifyConsistency(since, other, proof, verifier), 'ERR_PROOF')
  await forked.close()
  cpSync(join(folder, 'runs/tree'), join(copy, 'runs/tree'))
  await diverges()
  expect(await (await open(folder, { integrity: { keys, since } })).head()).toBe(511)
})

test('since lets no new store be made, and no journal begin with a log that was rolled back', async () => {
  const [copy, missing, journal] = [
    temporaryFolder(),
    join(temporaryFolder(), 'none'),
    new MemoryJournal(),
  ]
  const store = await open()
  await store.append(eventsOf('a', 1))
  await store.backup(copy)
  await store.append(eventsOf('a', 1))
  const integrity = { keys, since: await store.signHead() }
  await expect(open(missing, { integrity })).rejects.toThrow()
  await rejected(() => open(copy, { integrity, journal: journal.way() }), 'ERR_CHECKPOINT_DIVERGED')
  expect([existsSync(missing), journal.last]).toEqual([false, 0])
})

test('since covers a log of more events than one step hashes', async () => {
  const store = await open(undefined, { durability: 'none', segmentMaxBytes: 64 << 20 })
  for (const entity of ['a', 'b']) await store.append(eventsOf(entity, 33_000))
  expect(await store.verify({ since: await store.signHead() })).toMatchObject({ ok: true })
})

test('a repair that loses an event ends the history of its heads', async () => {
  const folder = temporaryFolder()
  const store = await open(folder)
  await store.append({ entity: 'a', fact: 'f', payload: 'lost with a page of the disk' })
  await store.append(eventsOf('a', 600))
  const since = await store.signHead()
  await store.close()
  const tree = readFileSync(join(folder, 'runs/tree'))
  overwrite(folder, 'lost with a page of the disk')
  expect((await Store.repair(folder, { keys })).lost.events).toBe(1)
  writeFileSync(join(folder, 'runs/tree'), tree)
  await rejected(() => open(folder, { integrity: { keys, since } }), 'ERR_CHECKPOINT_DIVERGED')
  const repaired = await open(folder)
  const proved = await Promise.all([0, 1, 2].map((position) => repaired.proveEvent(position)))
  expect(proved.map((proof) => verifyEvent(proof, verifier).event?.version)).toEqual([
    undefined,
    undefined,
    2,
  ])
})

test('a head covers only synced events: a writer syncs them, and a reader leaves the others out', async () => {
  const folder = temporaryFolder()
  const writer = await open(folder, { durability: 'none' })
  await writer.append(eventsOf('a', 2), { durability: 'sync' })
  await writer.append(eventsOf('a', 3))
  const reader = await open(folder, { readOnly: true })
  expect([await reader.head(), verifyHead(await reader.signHead(), verifier).size]).toEqual([4, 2])
  expect(verifyHead(await writer.signHead(), verifier).size).toBe(5)
  expect((await writer.stats()).syncedPosition).toBe(4)
  await writer.close()
  expect(verifyHead(await reader.signHead(), verifier).size).toBe(5)
})

test.each([{ shared: false }, { shared: true }])(
  'a server signs for its clients, with shared: $shared',
  async ({ shared }) => {
    const folder = temporaryFolder()
    // The process that writes has no signer.
    if (shared) await open(folder, { shared, integrity: { keys } })
    const store = await open(folder, { shared })
    const client = await connected(
      (await store.serve({ host: '127.0.0.1', port: 0, anonymous: true })).url,
    )
    await client.append(eventsOf('a', 3))
    const since = await client.signHead()
    expect(since).toBe(await store.signHead())
    await client.append(eventsOf('a', 2))
    const { head, event } = verifyEvent(await client.proveEvent(4), verifier)
    expect(event).toMatchObject({ entity: 'a', version: 4 })
    verifyConsistency(since, head, await client.proveConsistency(3, 5), verifier)
    expect(await client.verify({ since })).toMatchObject({ ok: true, authenticated: 5 })
    await rejected(() => client.proveEvent(5), 'ERR_POSITION_AHEAD', { position: 5, head: 4 })
    const longer = since.replace('\n3\n', '\n4\n')
    await rejected(() => client.verify({ since: longer }), 'ERR_CHECKPOINT_DIVERGED')
  },
)

test('heads stay the same under another key, and a new signer extends those of the old one', async () => {
  const [folder, fresh, next] = [
    temporaryFolder(),
    generateKey(),
    generateSigner('example.com/shop'),
  ]
  const before = await open(folder)
  await before.append(eventsOf('a', 300))
  const since = await before.signHead()
  await before.close()
  const after = await open(folder, {
    integrity: { keys: `${fresh} ${keys}`, signer: next.signer, since },
  })
  await after.compact({ rekey: true })
  const head = await after.signHead()
  verifyConsistency(since, head, [], [verifier, next.verifier])
  refused(() => verifyHead(head, verifier), 'ERR_PROOF')
})

test('what cannot be proved is refused with the reason', async () => {
  const folder = temporaryFolder()
  const plain = await openStore(folder)
  await plain.append(eventsOf('a', 2))
  await rejected(() => plain.signHead(), 'ERR_KEY', { reason: 'missing' })
  await rejected(() => plain.proveConsistency(1, 2), 'ERR_KEY', { reason: 'missing' })
  await plain.close()
  await Store.protect(folder, { keys, history: false })
  const legacy = await open(folder, { integrity: { keys, signer, legacy: true } })
  await rejected(() => legacy.signHead(), 'ERR_KEY', { reason: 'unprotected' })
  await legacy.close()
  await Store.protect(folder, { keys })
  const store = await open(folder)
  await rejected(() => store.proveEvent(2), 'ERR_POSITION_AHEAD', { position: 2, head: 1 })
  await rejected(() => store.proveEvent(0, 3), 'ERR_POSITION_AHEAD')
  await rejected(() => store.proveConsistency(0, 3), 'ERR_POSITION_AHEAD')
  await rejectedArgument(() => store.proveEvent(1, 1), 'size')
  await rejectedArgument(() => store.proveEvent(-1), 'position')
  await rejectedArgument(() => store.proveConsistency(2, 1), 'from')
  await rejectedArgument(() => store.verify({ since: 'monday' }), 'options.since')
  await store.close()
  await rejected(() => store.signHead(), 'ERR_CLOSED')
  await rejected(() => store.proveConsistency(0, 1), 'ERR_CLOSED')
})
