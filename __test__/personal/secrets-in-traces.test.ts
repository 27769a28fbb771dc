// Errors and traces end up in logs, which no erasure reaches.
import { inspect } from 'node:util'
import * as v from 'valibot'
import { expect, onTestFinished, test } from 'vitest'
import { channels } from '../../src/core/health/telemetry.js'
import { encryptingStore, keys, secretOf } from '../helpers/encryption.js'
import { SIGNING } from '../helpers/keys.js'
import { temporaryFolder } from '../helpers/stores.js'

const address = 'Harbour Lane'

const shown = (value: unknown): string =>
  inspect(value, { depth: null, showHidden: true, maxArrayLength: null, maxStringLength: null })

function collectTraces(): Map<string, object[]> {
  const traces = new Map<string, object[]>()
  for (const [name, { start }] of Object.entries(channels)) {
    const collect = (trace: unknown) =>
      traces.set(name, [...(traces.get(name) ?? []), trace as object])
    start.subscribe(collect)
    onTestFinished(() => void start.unsubscribe(collect))
  }
  return traces
}

test('no trace has plaintext, a key, or an event that could decrypt itself', async () => {
  const traces = collectTraces()
  const { store } = await encryptingStore(SIGNING)
  await store.append(secretOf('ada', { address }))
  const fold = { name: 'last', snapshotEvery: 1, initial: (): unknown => null }
  await store.load({ ...fold, apply: (_, event) => event.payload }, 'e')
  for await (const event of store.subscribe()) {
    expect(event.payload).toEqual({ address })
    break
  }
  const handled: unknown[] = []
  await store.consume(
    'mail',
    {},
    ({ payload }) => {
      handled.push(payload)
      return payload as never
    },
    { from: 'start' },
  )
  await expect.poll(() => handled, { timeout: 20_000 }).toEqual([{ address }])
  await store.signHead()
  await store.backup(temporaryFolder())
  await store.rewrap()
  await store.close()

  expect(Object.keys(channels).filter((name) => !traces.has(name))).toEqual([
    'retention',
    'journal',
  ])
  for (const secret of [address, keys, SIGNING.integrity.keys, SIGNING.integrity.signer, 'Event {'])
    expect(shown(traces)).not.toContain(secret)
})

test('a schema does not quote a payload that is to be encrypted', async () => {
  const { store } = await encryptingStore({ schemas: { f: v.object({ address: v.number() }) } })
  const { encrypt, ...clear } = secretOf('ada', { address })
  await expect(store.append(clear)).rejects.toThrow(address)
  const error = await store.append({ ...clear, encrypt }).catch((error: unknown) => error)
  expect(error).toMatchObject({ code: 'ERR_INVALID_ARGUMENT', issues: [{ path: ['address'] }] })
  expect(shown(error)).not.toContain(address)
})

test('a schema that throws does not quote it either', async () => {
  const schema = v.pipe(
    v.string(),
    v.transform((text) => Number(BigInt(text))),
  )
  const { store } = await encryptingStore({ schemas: { f: schema } })
  const { encrypt, ...clear } = secretOf('ada', address)
  await expect(store.append(clear)).rejects.toThrow(address)
  const error = await store.append({ ...clear, encrypt }).catch((error: unknown) => error)
  expect(error).toMatchObject({ code: 'ERR_INVALID_ARGUMENT', argument: 'events[0].payload' })
  expect(shown(error)).not.toContain(address)
})
