// Only a process with a key can use the writer of a protected store, or pass for it.
import { connect } from 'node:net'
import { setImmediate as turn } from 'node:timers/promises'
import { expect, onTestFinished, test } from 'vitest'
import { generateKey, Store } from '../../index.js'
import { keyRing } from '../../src/files/secrets.js'
import {
  acceptChallenge,
  answerChallenge,
  newChallenge,
} from '../../src/remote/rpc/authentication.js'
import { Channel, LOCAL_MAX_BYTES, overSocket } from '../../src/remote/rpc/channel.js'
import { handshake, localHandshake } from '../../src/remote/rpc/handshake.js'
import { encode, KIND } from '../../src/remote/rpc/messages.js'
import { addressOf, identityOf, readDiscoveryFile } from '../../src/remote/shared/discovery-file.js'
import { keys } from '../helpers/keys.js'
import { rejected } from '../helpers/refusals.js'
import { eventsOf, openStore, temporaryFolder } from '../helpers/stores.js'
import { kill, opener } from './processes.js'

const ring = keyRing(keys, 'keys')
const { signal } = new AbortController()
const sharedWith = (own?: string) => ({
  shared: true,
  integrity: own === undefined ? undefined : { keys: own },
})

function bothSides() {
  const offered = newChallenge(ring)
  const { challenge, records: writer } = answerChallenge(ring, offered)
  return { caller: acceptChallenge(ring, offered, challenge), writer, offered }
}

test('a record is accepted once, in order, in its direction and on its connection', () => {
  const message = encode(KIND.call, 1, ['sync'])
  const { caller, writer, offered } = bothSides()
  const [first, second] = [caller.encode([message]), caller.encode([message, message])]
  expect(() => bothSides().writer.decode(first)).toThrow()
  expect(() => answerChallenge(ring, offered).records.decode(first)).toThrow()
  expect(() => caller.decode(first)).toThrow()
  // The length before the MAC only says where the record ends.
  for (let at = 4; at < first.length; at++) {
    const changed = Buffer.from(first.map((byte, nth) => (nth === at ? byte ^ 1 : byte)))
    expect(() => writer.decode(changed)).toThrow()
  }
  expect(() => writer.decode(first.subarray(0, -1))).toThrow()
  expect(writer.decode(first)).toEqual(message)
  expect(writer.decode(second)).toHaveLength(2 * message.length)
  expect(() => writer.decode(second)).toThrow()
  const other = bothSides()
  other.caller.encode([message])
  expect(() => other.writer.decode(other.caller.encode([message]))).toThrow()
})

/** Connects to the writer of a store of this test, with all that `LINK` says. */
async function reach(folder: string) {
  const found = await readDiscoveryFile(folder)
  if (found === undefined) throw new Error('there is no LINK')
  const { address, close } = await addressOf(folder, found)
  const channel = new Channel(overSocket(connect(address)), LOCAL_MAX_BYTES)
  onTestFinished(() => close().finally(() => channel.destroy()))
  return { channel, request: { secret: found.secret, directory: await identityOf(folder) } }
}

test('the secret in LINK and the id of a key get no call through', async () => {
  const folder = temporaryFolder()
  const store = await openStore(folder, sharedWith(keys))
  const plain = await reach(folder)
  const greet = () => handshake(plain.channel, plain.request, signal)
  await rejected(greet, 'ERR_KEY', { reason: 'missing' })
  const { channel, request } = await reach(folder)
  const answered = await handshake(channel, { ...request, challenge: newChallenge(ring) }, signal)
  expect(Object.keys(answered?.peer ?? {})).toEqual(['challenge'])
  expect(await handshake(channel, request, signal)).toBeUndefined()
  await turn()
  expect([channel.isOpen, await store.head()]).toEqual([false, -1])
})

test('a process with keys does not trust a writer without them', async () => {
  const folder = temporaryFolder()
  await openStore(folder, sharedWith())
  const { channel, request } = await reach(folder)
  const greet = () => localHandshake(channel, request, ring, signal)
  await rejected(greet, 'ERR_KEY', { reason: 'unprotected' })
  await rejected(() => Store.open(folder, sharedWith(keys)), 'ERR_KEY', { reason: 'unprotected' })
})

test('processes with a common key write together and take over, and others are refused', async () => {
  const folder = temporaryFolder()
  const writer = await opener({ folder, options: sharedWith(keys) })
  await rejected(() => Store.open(folder, sharedWith()), 'ERR_KEY', { reason: 'missing' })
  const wrong = sharedWith(generateKey())
  await rejected(() => Store.open(folder, wrong), 'ERR_KEY', { reason: 'unknown' })
  const store = await openStore(folder, sharedWith(`${generateKey()} ${keys}`))
  await Promise.all([
    store.append({ entity: 'large', fact: 'f', payload: new Uint8Array(3 << 20) }),
    ...eventsOf('a', 50).map((event) => store.append(event)),
  ])
  store.appendSync(eventsOf('a', 1))
  await kill(writer)
  await store.append(eventsOf('a', 1))
  expect(await store.verify()).toMatchObject({ ok: true, events: 53, authenticated: 53 })
})
