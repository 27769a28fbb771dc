// The bytes of saved states, and those of a Node.js whose format is newer than this one's.
import { serialize } from 'node:v8'
import { expect, test } from 'vitest'
import {
  decodeHead,
  decodeState,
  encodeState,
  keyOfEntity,
  renewedState,
  unreadableState,
} from '../../../src/folds/snapshots/saved-states.js'
import { canRead, joinSections, sectionsOf } from '../../../src/folds/snapshots/state-format.js'

const head = { name: 'sum', revision: 1, version: 4, savedAt: 5, deletionEpoch: 1 }
const saved = encodeState({ ...head, state: new Set([1]) })

function ofNewerFormat(bytes: Uint8Array): Uint8Array {
  const copy = Uint8Array.from(bytes)
  copy[1] = 100
  return copy
}

test('a head from before 0.5.0 keeps its deletion epoch, with and without a portable copy', () => {
  const { deletionEpoch, ...rest } = head
  const stored = { ...rest, forgettings: deletionEpoch }
  const [nativeHead, length] = [serialize(stored), Buffer.alloc(4)]
  length.writeUInt32LE(nativeHead.length)
  expect(decodeHead(Buffer.concat([length, nativeHead, serialize(1)]))).toEqual(head)
  expect(decodeHead(joinSections(nativeHead, JSON.stringify(stored), serialize(1)))).toEqual(head)
})

test('a state of a newer Node.js can be judged and renewed, and is left as that version wrote it', () => {
  const own = sectionsOf(saved)
  const [nativeHead, state] = [ofNewerFormat(own.nativeHead), ofNewerFormat(own.state)]
  const newer = { ...head, runtime: 'Node.js 99.0.0' }
  const renewed = renewedState(joinSections(nativeHead, JSON.stringify(newer), state), newer, 2)
  expect(decodeHead(renewed)).toEqual({ ...newer, deletionEpoch: 2 })
  expect(decodeState(renewed)).toBeUndefined()
  expect(unreadableState(keyOfEntity('a', 'sum'), renewed).runtime).toBe('Node.js 99.0.0')
  expect(sectionsOf(renewed)).toMatchObject({
    nativeHead: Buffer.from(nativeHead),
    state: Buffer.from(state),
  })
  expect([canRead(own.nativeHead, nativeHead), canRead(nativeHead, own.nativeHead)]).toEqual([
    false,
    true,
  ])
})

test('other values have no head', () => {
  for (const bytes of [[], [0], [0, 0, 0, 0, 1], [9, 9, 9, 9, 9], [3, 0, 0, 0, ...serialize(null)]])
    expect(decodeHead(Uint8Array.from(bytes))).toBeUndefined()
})
