// When a thread commits an append itself, and that the append's outcome is then the same.
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { afterEach, describe, expect, test, vi } from 'vitest'
import { Store } from '../../../index.js'
import type { NativeStore } from '../../../src/core/addon/binding.js'
import { updateRetryHeaders, withRetryHeaders } from '../../../src/core/append/packed.js'
import { Outcomes } from '../../../src/core/append/receipt.js'
import { commitLoneAppends, LoneAppends } from '../../../src/remote/lone-appends.js'
import { submissions } from '../../../src/remote/submissions.js'
import { MemoryJournal } from '../../cluster/memory-journal.js'
import { nodeOf } from '../../cluster/nodes.js'
import { declaringStore, registered } from '../../helpers/encryption.js'
import { embeddedContextOf, memoryStore, openStore, temporaryFolder } from '../../helpers/stores.js'

const ANY_MS = 3_600_000
const EVENT = { entity: 'a', fact: 'f' }

afterEach(() => commitLoneAppends(0))

describe('the decision', () => {
  /** Returns whether a lone append in a new turn is committed by this thread. */
  async function commits(lone: LoneAppends, work?: () => Promise<unknown>): Promise<boolean> {
    await nextTurn()
    const isHere = lone.begin(true, () => true)
    if (work) await work()
    lone.end()
    return isHere
  }

  async function trusting(): Promise<LoneAppends> {
    commitLoneAppends()
    const lone = new LoneAppends()
    while (!(await commits(lone)));
    return lone
  }

  test("a program's thread never commits", async () => {
    const lone = new LoneAppends()
    for (let nth = 0; nth < 100; nth++) expect(await commits(lone)).toBe(false)
  })

  test('some quick appends must come first', async () => {
    commitLoneAppends()
    const lone = new LoneAppends()
    for (let nth = 0; nth < 7; nth++) expect(await commits(lone)).toBe(false)
  })

  test('a disk whose syncs take more than a millisecond is never waited for', async () => {
    commitLoneAppends()
    const lone = new LoneAppends()
    for (let nth = 0; nth < 50; nth++) expect(await commits(lone, () => sleep(3))).toBe(false)
  })

  test('after a stall, many quick appends must come first', async () => {
    const lone = await trusting()
    await commits(lone, () => sleep(200))
    for (let nth = 0; nth < 50; nth++) expect(await commits(lone)).toBe(false)
    while (!(await commits(lone)));
  })

  test.each([
    ['in the same turn', true],
    ['beside another', false],
  ])('an append %s is an overlap, after which quick ones must come first', async (_, isAlone) => {
    const lone = await trusting()
    if (!isAlone) await nextTurn()
    expect(lone.begin(isAlone, () => true)).toBe(false)
    for (let nth = 0; nth < 7; nth++) expect(await commits(lone)).toBe(false)
  })
})

describe('a submission', () => {
  async function submitting(store: Store) {
    const { queue } = embeddedContextOf(store)
    commitLoneAppends(ANY_MS)
    await nextTurn()
    const native = submissions(embeddedContextOf(store)).native as NativeStore
    return {
      native,
      blocked: vi.spyOn(native, 'appendSync'),
      append: async (bytes: Uint8Array) =>
        new Outcomes(await submissions(embeddedContextOf(store)).append(bytes)),
      pack: async (events: object, options = {}) => Buffer.from(await queue.pack(events, options)),
    }
  }

  test('that is repeated is stored once', async () => {
    const store = await memoryStore()
    const { append, pack, blocked } = await submitting(store)
    const bytes = withRetryHeaders(await pack(EVENT), 0, { maxPayloadBytes: 0, durability: 0 })
    expect((await append(bytes)).position).toBe(0)
    await nextTurn()
    updateRetryHeaders(bytes, true)
    expect((await append(bytes)).position).toBe(0)
    expect([await store.head(), blocked.mock.calls.length]).toEqual([0, 2])
  })

  test('gets the versions of many entities, and the error of a conflict', async () => {
    const { append, pack, blocked } = await submitting(await memoryStore())
    const entities = [...'abcdefgh']
    const many = await append(await pack(entities.map((entity) => ({ ...EVENT, entity }))))
    expect([...many.receipt(entities).versions]).toEqual(entities.map((entity) => [entity, 0]))
    await nextTurn()
    const refused = await append(await pack(EVENT, { expect: -1 }))
    expect(refused.error()).toMatchObject({ code: 'ERR_WRONG_EXPECTED_VERSION' })
    expect(blocked).toHaveBeenCalledTimes(2)
  })

  test('does not overtake one that is pending', async () => {
    const { append, pack, blocked } = await submitting(await memoryStore())
    const one = await pack(EVENT)
    const outcomes = await Promise.all([append(Buffer.concat([one, one])), append(one)])
    expect(outcomes.map(({ position }) => position)).toEqual([0, 2])
    expect(blocked).not.toHaveBeenCalled()
  })

  test('with plaintext in a personal fact is refused', async () => {
    const { store } = await declaringStore()
    await store.append(registered('person:1', 'a@example.com'))
    const plain = await (await submitting(await memoryStore())).pack(registered('person:2', 'b'))
    const { append, blocked } = await submitting(store)
    const head = await store.head()
    expect((await append(plain)).error()).toMatchObject({ written: false })
    expect([await store.head(), blocked.mock.calls.length]).toEqual([head, 1])
  })

  test('is refused by a read-only store', async () => {
    const folder = temporaryFolder()
    await openStore(folder)
    const { append, pack } = await submitting(await openStore(folder, { readOnly: true }))
    expect((await append(await pack(EVENT))).error()).toMatchObject({ code: 'ERR_READ_ONLY' })
  })

  test('is rejected as a whole if the engine has closed, so that it is sent again', async () => {
    const store = await Store.memory()
    const { append, pack, blocked, native } = await submitting(store)
    const bytes = await pack(EVENT)
    vi.spyOn(native, 'isWriterIdle').mockReturnValue(true)
    await embeddedContextOf(store).addon.close()
    await expect(append(bytes)).rejects.toMatchObject({ code: 'ERR_CLOSED' })
    expect(blocked).toHaveBeenCalledOnce()
    await store.close().catch(() => {})
  })

  test('whose conditions search the log is left to the commit threads', async () => {
    const store = await memoryStore()
    await store.append(Array(5000).fill({ ...EVENT, payload: { n: 0 } }))
    const { append, pack, blocked } = await submitting(store)
    await append(await pack(EVENT, { unless: Array(30).fill({ match: { payload: { n: 1 } } }) }))
    expect(blocked).not.toHaveBeenCalled()
    await nextTurn()
    await append(await pack(EVENT, { unless: { match: { entity: 'b' } } }))
    expect(blocked).toHaveBeenCalledOnce()
  })

  test('finds the writer busy while that works for another caller', async () => {
    const store = await memoryStore()
    await store.append(Array(5000).fill({ ...EVENT, payload: { n: 0 } }))
    const { native } = await submitting(store)
    const unless = Array(30).fill({ match: { payload: { n: 1 } } })
    // This thread may be suspended for as long as one such append takes.
    await expect
      .poll(async () => {
        const busy = store.append(EVENT, { unless })
        await nextTurn()
        const isIdle = native.isWriterIdle()
        await busy
        return isIdle
      })
      .toBe(false)
    await expect.poll(() => native.isWriterIdle()).toBe(true)
  })

  test.each(['is long', 'goes to a node', 'may need a cold segment', 'meets a busy writer'])(
    'that %s is left to the commit threads',
    async (reason) => {
      const isNode = reason === 'goes to a node'
      const store = isNode ? (await nodeOf(new MemoryJournal())).store : await memoryStore()
      const { append, pack, blocked, native } = await submitting(store)
      if (reason === 'may need a cold segment')
        Object.defineProperty(native, 'hasCold', { value: true })
      if (reason === 'meets a busy writer') vi.spyOn(native, 'isWriterIdle').mockReturnValue(false)
      const payload = new Uint8Array(reason === 'is long' ? 100_000 : 1)
      expect((await append(await pack({ ...EVENT, payload }))).failed).toBe(false)
      expect(blocked).not.toHaveBeenCalled()
    },
  )
})
