// 'tetralog/proof' and the signer against what others have published and computed.
import { readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { generateKey, generateSigner, manualTime, Store, uuidFrom } from '../../../index.js'
import { parseSigner, signNote } from '../../../src/integrity/signer.js'
import { verifyConsistency, verifyEvent, verifyHead } from '../../../src/proof/index.js'
import { checkConsistency, checkInclusion } from '../../../src/proof/merkle.js'
import { openNote } from '../../../src/proof/note.js'
import { refused, refusedArgument } from '../../helpers/refusals.js'

/** The example key of Go's sumdb/note. */
const SIGNER = 'PRIVATE+KEY+PeterNeumann+c74f20a3+AYEKFALVFGyNhPJEMzD1QIDr+Y7hfZx09iUvxdXHKDFz'
const VERIFIER = 'PeterNeumann+c74f20a3+ARpc2QcUPDhMQegwxbzhKqiBfsVkmqq/LDE4izWy10TW'

/** What the crates tlog_tiles 0.2.0 and signed_note 0.2.0 make of that key, and the links of the store below. */
const VECTORS: {
  heads: Record<number, string>
  inclusion: { position: number; size: number; path: string[] }[]
  consistency: { from: number; to: number; path: string[] }[]
} = JSON.parse(readFileSync(new URL('proof-vectors.json', import.meta.url), 'utf8'))

const headOf = (size: number) => VECTORS.heads[size] as string
const sign = (text: string, signer = SIGNER) => signNote(text, parseSigner(signer, 'signer'))
const textOf = (head: string) => head.slice(0, head.indexOf('\n\n') + 1)
const signatureOf = (head: string) => head.slice(textOf(head).length + 1)
const isRefused = (call: () => unknown) => refused(call, 'ERR_PROOF')
const hex = (text: string) => new Uint8Array(Buffer.from(text, 'hex'))

test('a store writes the same heads and proofs as two independent crates', async () => {
  const integrity = { keys: generateKey(), signer: SIGNER }
  await using store = await Store.memory({ integrity, time: manualTime(new Date(1e12)) })
  expect(await store.signHead()).toBe(headOf(0))
  const events = Array.from({ length: 777 }, (_, nth) => ({
    entity: `e${nth % 5}`,
    fact: 'f',
    id: uuidFrom(`${nth}`),
    clock: new Date(nth),
    payload: nth,
  }))
  await store.append(events)
  for (const { position, size, path } of VECTORS.inclusion) {
    const proof = await store.proveEvent(position, size)
    const lines = ['c2sp.org/tlog-proof@v1', `index ${position}`, ...path, '', headOf(size)]
    expect(proof.replace(/^extra .*\n/m, '')).toBe(lines.join('\n'))
    expect(verifyEvent(proof, VERIFIER).event?.id).toBe(events[position]?.id)
  }
  for (const { from, to, path } of VECTORS.consistency)
    expect(await store.proveConsistency(from, to)).toEqual(path)
})

test("the examples of C2SP and of Go's sumdb/note are verified, and signed alike", () => {
  const example = 'This is an example message.\n'
  const note = `${example}\n— example.com/foo Uw2QOkn8srV1yJGh2VYRlL1Tnagv1YEq6TfXppzi2ONncAlTgK7Ztg1ERYNZXsYjOBH3mFXmRKuwHjG1Yu72IneyaQM=\n`
  const verifier = 'example.com/foo+530d903a+AekyeRrm56hApGFkyQR4ZCbV54Id2LKaANYcrnKv3U2k'
  expect(openNote(note, verifier)).toEqual({ text: example, names: ['example.com/foo'] })
  isRefused(() => verifyHead(note, verifier))
  const text =
    "If you think cryptography is the answer to your problem,\nthen you don't know what your problem is.\n"
  expect(signatureOf(sign(text))).toBe(
    '— PeterNeumann x08go/ZJkuBS9UG/SffcvIAQxVBtiFupLLr8pAcElZInNIuGUgYN1FFYC2pZSNXgKvqfqdngotpRZb6KE6RyyBwJnAM=\n',
  )
})

test('the proofs in the test vectors of Certificate Transparency are verified', () => {
  const tree = {
    size: 8,
    root: hex('5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328'),
  }
  const first = {
    size: 1,
    root: hex('6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d'),
  }
  const path = [
    '96a296d224f285c67bee93c30f8a309157f0daa35dc5b87e410b78630a09cfc7',
    '5f083f0a1a33ca076a95279832580db3e0ef4584bdff1f54c8a360f50de3031e',
    '6b47aaf29ee3c2af9af889bc1fb9254dabd31177f16232dd6aab035ca39bf6e4',
  ].map(hex)
  checkInclusion(tree, 0, new Uint8Array(), path)
  checkConsistency(first, tree, path)
  isRefused(() => checkInclusion(tree, 1, new Uint8Array(), path))
  isRefused(() => checkInclusion(tree, 0, new Uint8Array(), [tree.root, ...path]))
  isRefused(() => checkInclusion(first, 1, new Uint8Array(), []))
})

test('a consistency proof with a changed, missing or surplus hash is refused', () => {
  for (const { from, to, path } of VECTORS.consistency) {
    const check = (hashes: string[]) =>
      verifyConsistency(headOf(from), headOf(to), hashes, VERIFIER)
    check(path)
    const other = Buffer.alloc(32).toString('base64')
    for (const nth of path.keys()) {
      isRefused(() => check(path.with(nth, other)))
      isRefused(() => check(path.toSpliced(nth, 1)))
      isRefused(() => check(path.toSpliced(nth, 0, other)))
    }
    isRefused(() => verifyConsistency(headOf(to), headOf(from), path, VERIFIER))
  }
})

test('from size 0 and between equal sizes the proof is empty, and the roots must fit', () => {
  const check = (older: string, newer: string, proof: string[] = []) =>
    verifyConsistency(older, newer, proof, VERIFIER)
  const resized = (size: number) => sign(textOf(headOf(1)).replace('\n1\n', `\n${size}\n`))
  for (const [from, to] of [
    [0, 0],
    [0, 7],
    [7, 7],
  ] as const) {
    check(headOf(from), headOf(to))
    isRefused(() => check(headOf(from), headOf(to), [headOf(7).split('\n')[2] as string]))
    isRefused(() => check(resized(from), headOf(to)))
  }
  isRefused(() => check(headOf(0), resized(0)))
})

test('a head needs the signature of its origin, and others are ignored', () => {
  const [head, witness] = [headOf(7), generateSigner('witness.example')]
  const cosigned = sign(textOf(head), witness.signer)
  const both = [witness.verifier, VERIFIER]
  for (const verifiers of [VERIFIER, both])
    expect(verifyHead(cosigned + signatureOf(head), verifiers).size).toBe(7)
  isRefused(() => verifyHead(cosigned, both))
  isRefused(() => verifyHead(head + signatureOf(headOf(1)), VERIFIER))
  isRefused(() => verifyHead(head, generateSigner('PeterNeumann').verifier))
  const ofWitness = sign(textOf(head).replace('PeterNeumann', 'witness.example'), witness.signer)
  isRefused(() => verifyConsistency(head, ofWitness, [], both))
  for (const size of ['07', '-7', '7.0', `${2 ** 53}`])
    isRefused(() => verifyHead(sign(textOf(head).replace('\n7\n', `\n${size}\n`)), VERIFIER))
})

test('arguments of other kinds are refused, and a signer is not quoted', () => {
  for (const wrong of [undefined, null, 7, {}, [7], ''] as never[]) {
    isRefused(() => verifyHead(wrong, VERIFIER))
    isRefused(() => verifyHead(headOf(7), wrong))
    isRefused(() => verifyEvent(wrong, VERIFIER))
    isRefused(() => verifyConsistency(headOf(7), headOf(7), wrong, VERIFIER))
    refusedArgument(() => generateSigner(wrong), 'name')
  }
  expect(isRefused(() => verifyHead(headOf(7), SIGNER)).message).not.toContain(SIGNER.slice(-20))
  isRefused(() => verifyHead(headOf(7), VERIFIER.replace('Peter', 'Petra')))
  for (const name of ['a b', 'a+b', 'a\n']) refusedArgument(() => generateSigner(name), 'name')
})
