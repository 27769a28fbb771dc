import { isUtf8 } from 'node:buffer'
import { jsonLine } from '../../core/addon/binding.js'
import { decodedText } from '../../core/codec/decoding.js'
import { hasCode } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { readAtMost, readTextFile } from '../../files/bounded-reads.js'
import { plainText } from '../../files/plain-text.js'
import type { ProvedEvent, VerifiedEvent, VerifiedHead } from '../../proof/index.js'
import { PROOF_FORMAT } from '../../proof/signed-formats.js'
import type { Bytes } from '../../types/index.js'
import { command, DAMAGED, OUTPUT, UsageError } from '../command.js'
import { readSince, SINCE } from '../keys.js'
import { counted } from '../terminal.js'

/** Room for the largest event in base64. */
const MAX_PROOF_BYTES = 96 * 1024 * 1024

export const checkProof = command({
  summary: 'verify a proof or a head, without the store',
  usage: 'FILE VERIFIER',
  options: {
    since: { ...SINCE.since, help: 'an earlier head, which the head in FILE must extend' },
    ...OUTPUT,
  },
  examples: [
    'tetralog check-proof 17.tlog-proof "$(cat verifier)"',
    'tetralog check-proof friday.proof "$(cat verifier)" --since monday.head',
  ],
  notes: `FILE is the output of 'tetralog prove' or 'tetralog head', or '-' for standard input. VERIFIER is
the second line that 'tetralog keygen NAME' printed. The exit code is ${DAMAGED} if the proof is
refused.

With --since, it verifies that the log has only grown since that head. Two heads of the same size
need no proof: pass the newer head as FILE.

In the JSON output, hashes and clocks are in hexadecimal. JSON and text payloads appear as they are,
and others in base64. The fields 'payloadBase64' and 'metadataBase64' always have the exact bytes.`,
  manual: ['docs/guides/tamper-evidence.md'],
  async run({ args, values, terminal }) {
    const [file, verifier] = args as [string, string]
    const text = plainText(
      file === '-'
        ? decodedText(
            await readAtMost(terminal.streams.stdin, MAX_PROOF_BYTES, 'The input'),
            'The input',
          )
        : await readTextFile(file, MAX_PROOF_BYTES),
    )
    let checked: ProofResult
    try {
      checked = await check(text.trimStart(), verifier, await readSince(values))
    } catch (error) {
      if (!hasCode(error, 'ERR_PROOF')) throw error
      const { message } = error as Error
      await terminal.result(`refused: ${message}`, { ok: false, reason: message })
      return DAMAGED
    }
    if (terminal.isTable) await terminal.text(sentencesOf(checked))
    else await terminal.line(jsonOf(checked))
    return undefined
  },
})

interface ProofResult {
  readonly head: VerifiedHead
  /** The size of the earlier head that `head` extends. */
  readonly since: number | undefined
  readonly proved: VerifiedEvent | undefined
}

/** What `tetralog prove --since` prints: the earlier size, hashes, and the head. */
const CONSISTENCY_PROOF = /^old (\d+)\n((?:.+\n)*)\n([\s\S]*)/

async function check(
  text: string,
  verifier: string,
  older: string | undefined,
): Promise<ProofResult> {
  const { verifyConsistency, verifyEvent, verifyHead } = await import('../../proof/index.js')
  const proved = text.startsWith(PROOF_FORMAT) ? verifyEvent(text, verifier) : undefined
  const [, from, hashes = '', newer = proved?.head ?? text] = CONSISTENCY_PROOF.exec(text) ?? []
  const head = verifyHead(newer, verifier)
  if (older === undefined) {
    if (from === undefined) return { head, since: undefined, proved }
    throw new UsageError(`--since is missing: pass the head of ${from} events that FILE extends`)
  }
  const { size: since } = verifyHead(older, verifier)
  // A missing proof is a usage error, not evidence of a forgery.
  if (since > 0 && since < head.size && from !== `${since}`) {
    throw new UsageError(
      `heads of ${since} and ${head.size} events can be compared only with a proof: as FILE, pass the output of 'tetralog prove DIR --since' for the earlier one`,
    )
  }
  verifyConsistency(
    older,
    newer,
    from === `${since}` ? hashes.split('\n').slice(0, -1) : [],
    verifier,
  )
  return { head, since, proved }
}

const encoded = (bytes: Uint8Array, form: 'hex' | 'base64' | 'utf8'): string =>
  Buffer.from(bytes).toString(form)

function sentencesOf({ head, since, proved }: ProofResult): string {
  const sentences = [`${head.origin} has signed ${counted(head.size, 'event', 'events')}`]
  if (since !== undefined) sentences.push(`They extend the earlier head of ${since}`)
  if (proved !== undefined) {
    const { position, link, event } = proved
    const what =
      event === undefined
        ? `the chain hash ${encoded(link, 'hex')}; its event is not disclosed`
        : `${event.entity} ${event.fact}, version ${event.version}; --json shows all of it`
    sentences.push(`Position ${position} has ${what}`)
  }
  return sentences.join('. ')
}

function jsonOf({ head: { origin, size }, since, proved }: ProofResult): string {
  const { position, link, event } = proved ?? {}
  const all = { ok: true, origin, size, since, position, link: link && encoded(link, 'hex') }
  const json = stringifyJson(all)
  return event === undefined ? json : `${json.slice(0, -1)},"event":${eventJson(event)}}`
}

/** JSON is copied as text, so that long numbers keep their digits. */
function eventJson({ clock, payload, metadata, ...names }: ProvedEvent): string {
  const [payloadBase64, metadataBase64] = [encoded(payload, 'base64'), encoded(metadata, 'base64')]
  const isJson = /[/+]json\s*(?:;|$)/i.test(names.contentType)
  const isText = /^text\//i.test(names.contentType) && isUtf8(payload)
  const shownPayload =
    (isJson && jsonLine(payload as Bytes)) ||
    stringifyJson(isText ? encoded(payload, 'utf8') : payloadBase64)
  const shownMetadata = jsonLine(metadata as Bytes) || stringifyJson(metadataBase64)
  const rest = stringifyJson({
    ...names,
    clock: encoded(clock, 'hex'),
    payloadBase64,
    metadataBase64,
  })
  return `${rest.slice(0, -1)},"payload":${shownPayload},"metadata":${shownMetadata}}`
}
