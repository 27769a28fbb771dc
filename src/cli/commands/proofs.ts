import { trustedHead } from '../../integrity/options.js'
import { parseCount } from '../../proof/signed-formats.js'
import type { Store } from '../../store.js'
import { command, type Invocation, UsageError } from '../command.js'
import { readSince, SIGNER, SINCE } from '../keys.js'
import { STORE, withSigner } from '../stores.js'

const OPTIONS = { ...STORE, ...SIGNER }

async function print(call: Invocation<typeof OPTIONS>, make: (store: Store) => Promise<string>) {
  call.terminal.stopWhenOutputCloses()
  // The text ends with a line break, and `line()` adds one.
  await call.terminal.line((await withSigner(call, make)).slice(0, -1))
  return undefined
}

export const head = command({
  summary: 'sign the head of a protected store',
  usage: 'DIR',
  options: OPTIONS,
  examples: [
    'tetralog head data --keys keys --signer signer > monday.head',
    'tetralog head http://localhost:2113',
  ],
  notes: `The head covers the events that are synced. Keep it where the store's writers cannot change it.
'tetralog verify --since' can then detect if one of these events is changed or lost.`,
  manual: ['docs/guides/tamper-evidence.md'],
  run: (call) => print(call, (store) => store.signHead()),
})

export const prove = command({
  summary: 'prove that an event is in the log, or that the log has only grown',
  usage: 'DIR [POSITION]',
  options: { ...SINCE, ...OPTIONS },
  examples: [
    'tetralog prove data 17 --keys keys --signer signer > 17.tlog-proof',
    'tetralog prove data --since monday.head --keys keys --signer signer > friday.proof',
  ],
  notes: `An auditor checks the proof with 'tetralog check-proof', and needs only the public verifier for
that.

The proof of a POSITION contains the whole event, unless that is deleted, expired or redacted. With
--since instead of POSITION, the proof contains the current head, and shows that it extends the
earlier one.`,
  manual: ['docs/guides/tamper-evidence.md'],
  async run(call) {
    const [, word] = call.args
    if (word !== undefined && call.values.since !== undefined)
      throw new UsageError('POSITION and --since make different proofs: pass only one of them')
    const since = await readSince(call.values)
    if (since !== undefined) return print(call, (store) => proveGrowth(store, since))
    if (word === undefined) throw new UsageError('POSITION is missing')
    const position = parseCount(word)
    if (position === undefined) {
      throw new UsageError(`POSITION must be a whole number from 0, not '${word}'`)
    }
    return print(call, (store) => store.proveEvent(position))
  },
})

/** Returns a consistency proof in the format of a request to a witness: https://c2sp.org/tlog-witness */
async function proveGrowth(store: Store, since: string): Promise<string> {
  const head = await store.signHead()
  const [from = 0, to = 0] = [since, head].map((one) => trustedHead(one, 'head')?.size)
  if (from > to) {
    throw new Error(
      `the log has fewer than the ${from} events of --since: it was truncated, or an older backup was restored`,
    )
  }
  return [`old ${from}`, ...(await store.proveConsistency(from, to)), '', head].join('\n')
}
