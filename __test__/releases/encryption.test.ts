// The encrypted stores and vaults that each release has written.
import { describe, expect, test } from 'vitest'
import { generateKey, type Store } from '../../index.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'
import { PERSONAL } from './application.mjs'
import { handledBy, loaded } from './continuing.js'
import { featuresOf } from './features.mjs'
import { Fixture, releasesWith } from './fixtures.js'

const registered = (entity: string, email: string) => ({
  entity,
  fact: 'registered',
  payload: { email, plan: 'free' },
})

describe.each(releasesWith('encryption'))('an encrypted store of %s', (release) => {
  const has = featuresOf(release)

  async function opened(
    fixture = new Fixture(release, 'encrypted'),
    more: { keys?: string; vault?: Store; clear?: string[] } = {},
  ) {
    const { keys } = JSON.parse(fixture.text('secrets.json'))
    const encryption = { keys, ...(has('declarations') && { personal: PERSONAL }), ...more }
    const vault = encryption.vault ?? (await openStore(fixture.path('vault')))
    return {
      fixture,
      keys,
      vault,
      store: await openStore(fixture.path('store'), {
        encryption: { ...encryption, vault },
      } as never),
    }
  }

  test('shows the same, and an erased person stays erased', async () => {
    const { fixture, store } = await opened()
    await fixture.expectReadings(store)
    expect(await store.stream('bob').first()).toMatchObject({ erased: true, payload: { nth: 1 } })
    expect(await store.stream('ada').first()).toMatchObject({
      erased: false,
      payload: { note: 'note of ada' },
    })
  })

  test('uses an encrypted snapshot and a dead letter until their person is erased', async () => {
    const { store } = await opened()
    const state = has('declarations') ? 3 : 2
    expect(await loaded(store, 'people', 'ada')).toEqual({ state, applied: 0 })
    const { reasons = [] } = await store.erase('ada')
    expect(
      reasons.filter(({ code }) => code === 'errorMessages').map(({ message }) => message),
    ).toEqual(has('encryptedErrors') ? [] : [expect.stringContaining("'printing'")])
    expect(await loaded(store, 'people', 'ada')).toEqual({ state, applied: state })
    expect(await store.stream('ada').first()).toMatchObject({ erased: true })
    const parked = await store.consumers.parked('printing').toArray()
    const quoting = parked.filter(({ error }) => error.includes('note of')).map(({ key }) => key)
    expect(quoting).toEqual(has('encryptedErrors') ? ['eve'] : ['ada', 'bob', 'eve'])
    expect(await store.consumers.retry('printing')).toBe(3)
    expect(await handledBy(store, 'printing', { fact: 'noted' })).toHaveLength(6)
  })

  test('is readable after another rotation of the master key', async () => {
    const [fixture, next] = [new Fixture(release, 'encrypted'), generateKey()]
    const { keys } = JSON.parse(fixture.text('secrets.json'))
    const { store, vault } = await opened(fixture, { keys: `${next} ${keys}` })
    await store.rewrap()
    await store.close()
    await fixture.expectReadings((await opened(fixture, { keys: next, vault })).store)
  })

  test.each(['empty', 'older'])('refuses an %s vault', async (which) => {
    const fixture = new Fixture(release, 'encrypted')
    const vault = await openStore(
      which === 'empty' ? temporaryFolder() : fixture.path('older-vault'),
    )
    const { keys, retired } = JSON.parse(fixture.text('secrets.json'))
    const erasing = opened(fixture, { vault, keys: `${keys} ${retired}` }).then(({ store }) =>
      store.erase('eve'),
    )
    await expect(erasing).rejects.toMatchObject({ reason: 'vault' })
  })

  test.runIf(has('declarations'))('finds searchable fields, and keeps them unique', async () => {
    const { store } = await opened()
    const claim = (email: string) =>
      store.append(registered('new', email), {
        unless: { match: { fact: 'registered', payload: { email } } },
      })
    const found = await store
      .query({ fact: 'registered', payload: { email: 'ada@example.org' } })
      .toArray()
    expect(found).toMatchObject([{ entity: 'ada' }])
    await expect(claim('ada@example.org')).rejects.toMatchObject({ code: 'ERR_CONDITION_FAILED' })
    expect(await claim('bob@example.org')).toMatchObject({ version: 0 })
  })

  test.runIf(has('storedDeclarations'))(
    'refuses a new fact in the clear, until it is declared',
    async () => {
      const fixture = new Fixture(release, 'encrypted')
      const event = { entity: 'ada', fact: 'emailChanged', payload: { email: 'new@example.org' } }
      const keyless = await openStore(fixture.path('store'))
      await expect(keyless.append(event)).rejects.toThrow(/not told/)
      await keyless.close()
      const { store } = await opened(fixture, { clear: [event.fact] })
      expect(await store.append(event)).toMatchObject({ count: 1 })
    },
  )

  test.runIf(has('storedDeclarations'))('refuses the plaintext of a declared fact', async () => {
    const store = await openStore(new Fixture(release, 'encrypted').path('store'))
    await expect(store.append(registered('new', 'new@example.org'))).rejects.toThrow(/personal/)
  })
})
