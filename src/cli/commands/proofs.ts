import { readFile } from 'node:fs/promises'
import { text as readAll } from 'node:stream/consumers'
import { hasCode } from '../../base/errors.js'
import { stringifyJson } from '../../base/platform.js'
import { parseCount } from '../../base/signed-formats.js'
import type { Store } from '../../store.js'
import { type Call, command, DAMAGED, OUTPUT, UsageError } from '../command.js'
import { SIGNER } from '../keys.js'
import { STORE, withSigner } from '../stores.js'
import { counted } from '../terminal.js'

const OPTIONS = { ...STORE, ...SIGNER }

async function print(call: Call<typeof OPTIONS>, make: (store: Store) => Promise<string>) {
  call.terminal.endWithReader()
  // The line break at its end belongs to the text.
  await call.terminal.line((await withSigner(call, make)).slice(0, -1))
  return undefined
}

export const head = command({
  summary: 'sign the head of a protected store',
  words: 'DIR',
  options: OPTIONS,
  examples: [
    'tetralog head data --keys keys --signer signer > monday.head',
    'tetralog head http://localhost:2113',
  ],
  notes: `It covers the events that are synced. Keep it where the store's writers cannot change it: 'tetralog verify --since'
then notices if one of them is changed or lost.`,
  run: (call) => print(call, (store) => store.signHead()),
})

export const prove = command({
  summary: 'prove an event to somebody who has only the verifier',
  words: 'DIR POSITION',
  options: OPTIONS,
  examples: ['tetralog prove data 17 --keys keys --signer signer > 17.tlog-proof'],
  notes: 'The proof contains the whole event, unless that is deleted, expired or redacted.',
  run(call) {
    const position = parseCount(call.words[1] as string)
    if (position === undefined) {
      throw new UsageError(`POSITION must be a whole number from 0, not '${call.words[1]}'`)
    }
    return print(call, (store) => store.proveEvent(position))
  },
})

export const checkProof = command({
  summary: 'verify the proof of an event, without the store',
  words: 'FILE VERIFIER',
  options: OUTPUT,
  examples: ['tetralog check-proof 17.tlog-proof "$(cat verifier)"'],
  notes: `FILE may be - for the standard input. VERIFIER is the second line of 'tetralog keygen NAME'. In the JSON, bytes are
in base64, and hashes and clocks in hex. The exit code is ${DAMAGED} if the proof is refused.`,
  async run({ words, terminal }) {
    const [file, verifier] = words as [string, string]
    const proof = await (file === '-' ? readAll(terminal.streams.stdin) : readFile(file, 'utf8'))
    const { verifyEvent, verifyHead } = await import('../../proof/index.js')
    let verified: ReturnType<typeof verifyEvent>
    try {
      verified = verifyEvent(proof, verifier)
    } catch (error) {
      if (!hasCode(error, 'ERR_PROOF')) throw error
      const { message } = error as Error
      await terminal.tell(`refused: ${message}`, { ok: false, reason: message })
      return DAMAGED
    }
    const { position, link, event } = verified
    const { origin, size } = verifyHead(verified.head, verifier)
    const text = (bytes: Uint8Array, form: 'hex' | 'base64') => Buffer.from(bytes).toString(form)
    if (!terminal.isTable) {
      const shown = event && {
        ...event,
        clock: text(event.clock, 'hex'),
        payload: text(event.payload, 'base64'),
        metadata: text(event.metadata, 'base64'),
      }
      const all = { ok: true, origin, size, position, link: text(link, 'hex'), event: shown }
      await terminal.line(stringifyJson(all))
      return undefined
    }
    const what =
      event === undefined
        ? `the chain hash ${text(link, 'hex')}; its event is not disclosed`
        : `${event.entity} ${event.fact}, version ${event.version}; --json shows all of it`
    await terminal.say(
      `${origin} has signed ${counted(size, 'event', 'events')}. Position ${position} has ${what}`,
    )
    return undefined
  },
})
