// The tests that every journal has to pass.
import { createHash, randomBytes } from 'node:crypto'
import { inspect } from 'node:util'
import { expect, test, vi } from 'vitest'
import { type Journal, type JournalCallOptions, TetralogError } from '../../../index.js'
import { within } from '../../../src/core/loop/time.js'
import { atEnd } from '../../helpers/cleanup.js'
import { eventually, PASSWORD, type Server } from '../../helpers/journal-servers.js'

export const NOTHING = new Uint8Array()
export const hash = (item: Uint8Array) => createHash('sha256').update(item).digest()
export const itemOf = (n: number) => Buffer.from(`item ${n}`)
/** With this timeout a connection is replaced after a second of silence. */
export const HASTY: JournalCallOptions = { timeoutMs: 2000 }
export const putNext = (journal: Journal, n: number, options?: JournalCallOptions) =>
  journal.put(n, itemOf(n), n === 1 ? NOTHING : hash(itemOf(n - 1)), options)
export const numbers = async (journal: Journal, after = 0) =>
  (await journal.read(after)).map(({ n }) => n)

export async function fill(journal: Journal, count: number): Promise<Journal> {
  for (let n = 1; n <= count; n++) expect(await putNext(journal, n)).toBe(true)
  return journal
}

let names = 0
export const newName = () => `j${++names}`

/** Closes a journal after the test. */
export function kept(journal: Journal): Journal {
  atEnd(() => journal.close())
  return journal
}

export interface Subject {
  open(name: string, password?: string): Journal
  server(): Server
  /** Removes the items of a journal behind its back. */
  empty(name: string): Promise<unknown>
  /** Removes its table or stream. */
  remove(name: string): Promise<unknown>
}

export function contract({ open, server, empty, remove }: Subject): void {
  const fresh = (count = 0) => fill(open(newName()), count)
  const away = { code: 'ERR_JOURNAL', reason: 'away', retryable: true }

  test('nodes that begin at once find it empty, and one of their puts wins each number', async () => {
    const name = newName()
    const nodes = Array.from({ length: 4 }, () => open(name))
    expect(await Promise.all(nodes.map((node) => node.last()))).toEqual([0, 0, 0, 0])
    const won: Buffer[] = []
    for (let n = 1; n <= 10; n++) {
      const before = won[n - 2]
      const tries = [...nodes, ...nodes].map((node) => ({ node, item: randomBytes(20) }))
      const results = await Promise.all(
        tries.map(({ node, item }) => node.put(n, item, before ? hash(before) : NOTHING)),
      )
      won.push(...tries.filter((_, index) => results[index]).map(({ item }) => item))
      expect(won).toHaveLength(n)
    }
    expect((await open(name).read(0)).map(({ item }) => item)).toEqual(won)
  })

  test('items come in order, after the number that is given', async () => {
    const journal = await fresh(45)
    const all = Array.from({ length: 45 }, (_, index) => ({
      n: index + 1,
      item: itemOf(index + 1),
    }))
    for (const after of [0, 1, 43, 44, 45, 46, 2 ** 40])
      expect(await journal.read(after)).toEqual(all.slice(after))
    expect(await journal.last()).toBe(45)
  })

  test('a put is refused if its number is taken, or the item before is missing or another one', async () => {
    const journal = await fresh()
    expect(await journal.put(1, itemOf(1), hash(NOTHING))).toBe(false)
    expect(await journal.put(2, itemOf(2), NOTHING)).toBe(false)
    await fill(journal, 2)
    for (const n of [1, 2, 4]) expect(await putNext(journal, n)).toBe(false)
    for (const before of [NOTHING, hash(itemOf(1))])
      expect(await journal.put(3, itemOf(3), before)).toBe(false)
    expect(await numbers(journal)).toEqual([1, 2])
  })

  test('pruning leaves the last item, and frees no number', async () => {
    const name = newName()
    const journal = open(name)
    await journal.prune(5)
    await fill(journal, 1)
    await journal.prune(5)
    expect(await numbers(journal)).toEqual([1])
    for (let n = 2; n <= 6; n++) await putNext(journal, n)
    for (const below of [0, 1]) await journal.prune(below)
    expect(await numbers(journal)).toEqual([1, 2, 3, 4, 5, 6])
    await journal.prune(2)
    expect(await numbers(journal)).toEqual([2, 3, 4, 5, 6])
    await journal.prune(4)
    await journal.prune(3)
    expect(await numbers(journal, 1)).toEqual([4, 5, 6])
    await journal.prune(100)
    for (const n of [1, 2, 5, 6]) expect(await putNext(open(name), n)).toBe(false)
    expect(await putNext(journal, 7)).toBe(true)
    expect(await numbers(journal)).toEqual([6, 7])
  })

  test('items have from 0 to 1,000,000 bytes, and a read gives 16 MiB at most', async () => {
    const journal = await fresh()
    const large = () => new Uint8Array(randomBytes(1_000_007)).subarray(7)
    const items = [NOTHING, ...Array.from({ length: 18 }, large)]
    let before: Uint8Array = NOTHING
    for (const [index, item] of items.entries()) {
      expect(await journal.put(index + 1, item, before)).toBe(true)
      before = hash(item)
    }
    const first = await journal.read(0)
    expect(first).toHaveLength(17)
    expect([...first, ...(await journal.read(17))].map(({ item }) => hash(item))).toEqual(
      items.map(hash),
    )
  })

  test('a read keeps near the bytes that are wanted, and always has the first item', async () => {
    const journal = await fresh()
    const item = randomBytes(10_000)
    for (let n = 1; n <= 12; n++) await journal.put(n, item, n === 1 ? NOTHING : hash(item))
    expect(await journal.read(3, { maxBytes: 0 })).toEqual([{ n: 4, item }])
    expect(await journal.read(0, { maxBytes: 55_000 })).toHaveLength(5)
  })

  test('two names are two journals', async () => {
    const [one, other] = [await fresh(3), await fresh(2)]
    await one.prune(3)
    expect([await numbers(one), await numbers(other), await other.last()]).toEqual([[3], [1, 2], 2])
  })

  test('each put of another node wakes, until watching ends', async () => {
    const name = newName()
    const [watching, writing] = [open(name), open(name)]
    const [wake, ended] = [vi.fn(), vi.fn()]
    watching.watch?.(ended)()
    // The look once a second cannot wake as often as the hints do.
    const stop = watching.watch?.(wake)
    await vi.waitFor(() => expect(wake).toHaveBeenCalled(), 20_000)
    await watching.last()
    const seeing = async () => {
      for (let n = 1; n <= 25; n++)
        await Promise.all([
          new Promise((woken) => wake.mockImplementation(woken)),
          putNext(writing, n),
        ])
      return 'all'
    }
    expect(await within(20_000, seeing(), 'some')).toBe('all')
    stop?.()
    expect(ended).not.toHaveBeenCalled()
  })

  test.each([
    ['emptied', empty],
    ['removed', remove],
  ])('a journal that was %s shows it', async (_, harm) => {
    const name = newName()
    const journal = await fill(open(name), 3)
    expect([await journal.last(), await numbers(journal)]).toEqual([3, [1, 2, 3]])
    await harm(name)
    expect([await journal.last(), await numbers(journal)]).toEqual([0, []])
    expect(await putNext(journal, 4)).toBe(false)
  })

  test('a put does not follow an item that has replaced its own', async () => {
    const name = newName()
    const journal = await fill(open(name), 1)
    await remove(name)
    expect(await open(name).put(1, itemOf(99), NOTHING)).toBe(true)
    expect(await putNext(journal, 2)).toBe(false)
  })

  test('close() ends calls, and the journal can be used again', async () => {
    const journal = open(newName())
    const connecting = expect(journal.last()).rejects.toThrow('closed')
    await journal.close()
    await connecting
    await fill(journal, 1)
    await Promise.all([journal.close(), journal.close()])
    expect(await putNext(journal, 2)).toBe(true)
  })

  test('a wrong password is refused, and shown nowhere', async () => {
    const journal = open(newName(), 'not-the-secret')
    const error = await journal.last().catch((thrown) => thrown)
    expect(error).toBeInstanceOf(TetralogError)
    expect(error.message).toMatch(/auth/i)
    expect(inspect([error, journal], { depth: 9, showHidden: true })).not.toContain(
      'not-the-secret',
    )
    expect(open('shop').label).toMatch(/^'shop' at \w+:\/\/127\.0\.0\.1:\d+/)
    expect(open('shop').label).not.toContain(PASSWORD)
  })

  test('wrong arguments of calls are refused', async () => {
    const journal = open(newName())
    const calls = {
      n: journal.put(0, NOTHING, NOTHING),
      item: journal.put(1, new Uint8Array(1_000_001), NOTHING),
      hashBefore: journal.put(1, NOTHING, '' as never),
      after: journal.read(-1),
      below: journal.prune(Number.NaN),
    }
    const code = 'ERR_INVALID_ARGUMENT'
    await Promise.all(
      Object.entries(calls).map(([argument, call]) =>
        expect(call).rejects.toMatchObject({ code, argument }),
      ),
    )
  })

  test.each(['killed', 'frozen'])(
    'calls reject while the server is %s, and all works again later',
    { tags: 'slow', timeout: 90_000 },
    async (how) => {
      const name = newName()
      const journal = await fill(open(name), 2)
      const wake = vi.fn()
      journal.watch?.(wake)
      await journal.last()
      if (how === 'killed') await server().kill()
      else server().freeze()
      try {
        const calls = [
          putNext(journal, 3, HASTY),
          journal.read(0, HASTY),
          journal.last(HASTY),
          journal.prune(1, HASTY),
          open(name).last(HASTY),
        ]
        await Promise.all(calls.map((call) => expect(call).rejects.toMatchObject(away)))
      } finally {
        server().thaw()
        await server().start()
      }
      const other = open(name)
      await eventually(() => putNext(other, 3))
      wake.mockClear()
      expect(await eventually(() => putNext(other, 4))).toBe(true)
      await vi.waitFor(() => expect(wake).toHaveBeenCalled(), 20_000)
      expect(await eventually(() => numbers(journal))).toEqual([1, 2, 3, 4])
    },
  )
}

/** Expects settings to be refused at once, in words that have no password. */
export function expectRefusal(make: () => unknown, argument: string): void {
  expect(make).toThrow(TetralogError)
  expect(make).toThrow(
    expect.objectContaining({
      code: 'ERR_INVALID_ARGUMENT',
      argument,
      message: expect.not.stringContaining('secret'),
    }),
  )
}
