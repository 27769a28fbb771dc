// A store with personal data keeps in the clear only what it was told to.
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, test } from 'vitest'
import * as z from 'zod'
import type { Store } from '../../index.js'
import { knownDeclarations } from '../../src/personal/hook.js'
import { contextOf } from '../../src/store.js'
import { filesWith } from '../cluster/nodes.js'
import { erasure, keys, memoryVault, releases } from '../helpers/encryption.js'
import { eventsOf, openStore, temporaryFolder, testOfWriter } from '../helpers/stores.js'

const PERSONAL = { registered: { subject: 'entity' } } as const
const eventOf = (fact: string, more: object = {}) => ({
  entity: 'ada',
  fact,
  payload: { email: 'ada@example.org' },
  ...more,
})
const UNDECLARED = /not told to keep in the clear/
const TAG = /tags\[\d\] would survive an erasure/

describe('the payload of an undeclared fact', () => {
  test('is refused with the lines to write, also if the declaration misspells it', async () => {
    const store = await (await releases())({ registred: { subject: 'entity' } })
    await expect(store.append(eventOf('registered'))).rejects.toMatchObject({
      code: 'ERR_INVALID_ARGUMENT',
      argument: 'events[0].fact',
      message: expect.stringMatching(/personal\.registered = .*clear: \['registered'\].*registred/),
    })
    expect(await store.head()).toBe(-1)
  })

  test('is refused in commands, deletions and imports, with or without keys', async () => {
    const open = await releases()
    await open(PERSONAL)
    const event = eventOf('emailChanged')
    for (const personal of [PERSONAL, {}, undefined]) {
      const store = await open(personal)
      for (const write of [
        () => store.append(event),
        () => store.execute({ initial: () => 0, apply: () => 0 }, 'ada', () => event),
        () => store.delete('ada', { append: event }),
        () => store.import([event]),
      ])
        await expect(write()).rejects.toThrow(UNDECLARED)
      expect(await store.head()).toBe(-1)
    }
  })

  test('is accepted if it is empty, encrypted or the record of an erasure', async () => {
    const store = await (await releases())(PERSONAL)
    await store.append([
      eventOf('none', { payload: undefined }),
      eventOf('empty', { payload: new Uint8Array() }),
      eventOf('secret', { encrypt: { subject: 'ada' } }),
    ])
    expect(await store.erase('ada', { append: eventOf('erased') })).toMatchObject(erasure(1))
  })

  test('is refused at the start if it has a schema, before the declaration is recorded', async () => {
    const open = await releases()
    const object = z.object({})
    const schemas = { registered: object, paid: object, sent: object, left: z.undefined() }
    await expect(open(PERSONAL, { schemas })).rejects.toThrow(/clear: \['paid', 'sent'\]/)
    await (await open()).append([eventOf('registered'), eventOf('paid')])
    await open(PERSONAL, { schemas, clear: ['sent'] })
  })
})

describe('a clear fact', () => {
  test('is declared by its name or a prefix, for all writers', async () => {
    const open = await releases()
    await open(PERSONAL, { clear: ['paid'] })
    await open({}, { clear: ['stock.*', 'registered'] })
    const store = await open()
    await store.append([eventOf('paid'), eventOf('stock.counted')])
    await expect(store.append(eventOf('paidOut'))).rejects.toThrow(UNDECLARED)
    await expect(store.append(eventOf('registered'))).rejects.toThrow(/hold personal data/)
  })

  test.each([
    [['*'], /would let a new fact/],
    [['registered'], /also declared as personal/],
    ['paid', /must be an array/],
  ])('cannot be declared as %j', async (clear, message) => {
    await expect((await releases())(PERSONAL, { clear })).rejects.toThrow(message)
  })

  test('is any that the store had in the clear before its declaration, however long ago', async () => {
    const open = await releases()
    const ticks = Array(2500).fill(eventOf('ticked'))
    await (await open({})).append([
      ...[eventOf('oldest'), ...ticks, eventOf('rare'), ...ticks],
      eventOf('none', { payload: undefined }),
      eventOf('secret', { encrypt: { subject: 'ada' } }),
    ])
    await open(PERSONAL)
    const store = await open()
    await store.append(['oldest', 'rare', 'ticked'].map((fact) => eventOf(fact)))
    for (const fact of ['none', 'secret'])
      await expect(store.append(eventOf(fact))).rejects.toThrow(UNDECLARED)
  })

  test.each([
    ['hidden', false],
    ['purged', true],
  ])('is any whose events are all %s, if a consumer or a rule has named it', async (_, purges) => {
    const open = await releases()
    const before = await open()
    await before.append(['job', 'measured', 'user.seen'].map((fact) => eventOf(fact)))
    const rule = { name: 'old', match: { fact: 'measured' }, maxAgeMs: 1 }
    const expire = () => before.retention.set(rule).then(() => before.all().count())
    await expect.poll(expire).toBe(2)
    await before.retention.delete('old')
    const match = { fact: ['job', { glob: 'user.*' }] }
    await before.consumers.create('worker', match, { from: 'now' })
    await before.delete(match)
    if (purges) await before.compact()
    const store = await open(PERSONAL)
    await store.append([eventOf('job'), eventOf('measured')])
    await expect(store.append(eventOf('user.moved'))).rejects.toThrow(UNDECLARED)
  })

  test('is none that a consumer names, but that was never stored', async () => {
    const open = await releases()
    const before = await open()
    await before.consumers.create('mailer', { fact: 'emailChanged' }, { from: 'now' })
    await before.append(eventOf('paid'))
    await before.delete('ada')
    await expect((await open(PERSONAL)).append(eventOf('emailChanged'))).rejects.toThrow(UNDECLARED)
  })

  test("that nobody has declared keeps an erasure of its entity's subject incomplete", async () => {
    const open = await releases()
    await (await open()).append(eventOf('emailChanged'))
    const store = await open(PERSONAL)
    await store.append([eventOf('registered'), eventOf('registered', { entity: 'bob' })])
    expect(await store.erase('bob')).toEqual(erasure(1))
    expect(await store.erase('ada')).toMatchObject({
      complete: false,
      reasons: [{ code: 'undeclared', events: [{ position: 0 }] }],
    })
    const { id } = await store.delete({ fact: 'emailChanged' })
    expect(await store.erase('ada')).toMatchObject(erasure(0, 'needsCompaction'))
    await store.undelete(id as string)
    const told = await open(PERSONAL, { clear: ['emailChanged'] })
    expect(await told.erase('ada')).toEqual(erasure(0))
  })

  test('is any that is no longer encrypted, and every fact once none is', async () => {
    const open = await releases()
    await open({ ...PERSONAL, moved: { subject: 'entity' } })
    const store = await open()
    await store.stopEncrypting('moved')
    await store.append(eventOf('moved'))
    await expect(store.append(eventOf('new'))).rejects.toThrow(UNDECLARED)
    await store.stopEncrypting('registered')
    await store.append(eventOf('new'))
    await (await open(PERSONAL)).append(eventOf('new'))
  })
})

describe('the tags of a personal fact', () => {
  const tagged = (...tags: string[]) => eventOf('registered', { tags })

  test('are refused unless they are listed, without being quoted', async () => {
    const open = await releases()
    const error = await (await open(PERSONAL)).append(tagged('ada@example.org')).catch(String)
    expect(error).toMatch(TAG)
    expect(error).not.toContain('example')
    await open({ registered: { subject: 'entity', clearTags: ['vip', 'plan:*'] } })
    const store = await open({})
    await store.append(tagged('vip', 'plan:pro'))
    await expect(store.append(tagged('vip', 'vips'))).rejects.toThrow(TAG)
  })

  test('are accepted if it had tags before its declaration, until that lists some', async () => {
    const open = await releases()
    await (await open()).append(tagged('old'))
    await (await open(PERSONAL)).append(tagged('any'))
    const store = await open({ registered: { subject: 'entity', clearTags: [] } })
    await expect(store.append(tagged('any'))).rejects.toThrow(TAG)
  })
})

describe('the tags of an event with encrypt', () => {
  const secret = (fact: string) =>
    eventOf(fact, { encrypt: { subject: 'ada' }, tags: ['email:ada@example.org'] })

  test('are refused with the line to write, unless its fact is declared', async () => {
    const open = await releases()
    const error = await (await open(PERSONAL)).append(secret('noted')).catch(String)
    expect(error).toMatch(TAG)
    expect(error).toContain("encryption.personal.noted = { subject: 'entity', clearTags: [")
    expect(error).not.toContain('example')
    await expect(
      (await open({})).import([{ ...secret('noted'), id: crypto.randomUUID() }]),
    ).rejects.toThrow(TAG)
    const noted = { subject: 'entity', clearTags: ['email:*'] }
    const store = await open({ noted }, { clear: ['paid'] })
    expect(await store.append([secret('noted'), secret('paid')])).toMatchObject({ count: 2 })
  })

  test('are accepted if its fact had tags before the declaration', async () => {
    const open = await releases()
    await (await open({})).append([secret('noted'), { ...secret('untagged'), tags: [] }])
    const store = await open(PERSONAL)
    await store.append(secret('noted'))
    await expect(store.append(secret('untagged'))).rejects.toThrow(TAG)
  })
})

describe('the tags of an event without a payload', () => {
  const claim = (fact: string) => ({ entity: 'ada', fact, tags: ['email:ada@example.org'] })

  test('are refused by every writer, unless its fact is declared', async () => {
    const open = await releases()
    for (const personal of [PERSONAL, {}, undefined])
      await expect((await open(personal)).append(claim('claimed'))).rejects.toThrow(
        /tags\[0\] would survive an erasure.*clear: \['claimed'\]/,
      )
    const store = await open(PERSONAL, { clear: ['claimed'] })
    expect(await store.append(claim('claimed'))).toMatchObject({ count: 1 })
  })

  test('are accepted if its fact had tags before, and then keep an erasure incomplete', async () => {
    const open = await releases()
    await (await open()).append(claim('claimed'))
    const store = await open(PERSONAL)
    await store.append([claim('claimed'), eventOf('registered')])
    await expect(store.append(eventOf('claimed'))).rejects.toThrow(UNDECLARED)
    expect(await store.erase('ada')).toMatchObject({
      complete: false,
      reasons: [{ code: 'undeclared', events: [{ position: 0 }, { position: 1 }] }],
    })
  })
})

describe('a store that has lost its state log', () => {
  const LOST = { code: 'ERR_STATE_LOST', lost: 'personal' }

  async function afterLoss(fill: (store: Store) => Promise<unknown>) {
    const [path, vault] = [temporaryFolder(), await memoryVault()]
    let store: Store | undefined
    const open = async (more?: object) => {
      await store?.close()
      store = await openStore(path, { encryption: more && { keys, vault, ...more } })
      return store
    }
    const first = await open({})
    await first.meta.set('value', 1)
    await fill(first)
    await first.close()
    rmSync(join(path, 'state'), { recursive: true })
    return open
  }

  test('refuses plaintext if it has encrypted events, until a program declares again', async () => {
    const encrypt = { subject: 'ada' }
    const open = await afterLoss((store) =>
      store.append([eventOf('paid'), eventOf('moved'), eventOf('moved', { encrypt })]),
    )
    for (const more of [undefined, {}, { clear: ['other'] }]) {
      const store = await open(more)
      await expect(store.append(eventOf('registered'))).rejects.toMatchObject(LOST)
      await store.append(eventsOf('bob', 1))
    }
    await open({ personal: PERSONAL })
    const store = await open()
    await store.append(eventOf('paid'))
    await expect(store.append(eventOf('moved'))).rejects.toThrow(UNDECLARED)
  })

  test('refuses plaintext too if damage has hit only the declaration', async () => {
    const path = temporaryFolder()
    const encryption = { keys, vault: await memoryVault(), personal: PERSONAL }
    const store = await openStore(path, { encryption } as never)
    await store.append(eventOf('registered'))
    await store.meta.set('later', 1)
    await store.close()
    const file = join(path, filesWith(path, '"versions"')[0] as string)
    const bytes = readFileSync(file)
    const at = bytes.indexOf('"versions"')
    writeFileSync(file, bytes.fill(0, at, at + 32))
    const keyless = await openStore(path)
    await expect(keyless.append(eventOf('registered'))).rejects.toMatchObject(LOST)
  })

  test('accepts an empty declaration', async () => {
    const open = await afterLoss((store) =>
      store.append(eventOf('moved', { encrypt: { subject: 'ada' } })),
    )
    await open({ personal: {} })
    expect(await (await open()).append(eventOf('moved'))).toMatchObject({ count: 1 })
  })

  testOfWriter.each([
    [1, ''],
    [10_001, '{}'],
  ])('refuses nothing if none of its %i events is encrypted', async (count, recorded) => {
    const open = await afterLoss((store) => store.append(Array(count).fill(eventOf('paid'))))
    await (await open()).append(eventOf('new'))
    expect(knownDeclarations(contextOf(await open(), 'test').queue).history.text).toBe(recorded)
  })
})
