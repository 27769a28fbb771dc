import { homeOf } from '../../cluster/interface/journal-home.js'
import { hashOf } from '../../cluster/items.js'
import { JOURNAL_TIMEOUT_MS } from '../../cluster/options.js'
import { TetralogError } from '../../core/errors/errors.js'
import { stringifyJson } from '../../core/loop/platform.js'
import { suggest } from '../../core/validate/suggestion.js'
import { withDefaultVault } from '../../open/default-vault.js'
import { leaveCluster, restoreJournal } from '../../open/node.js'
import { isServerUrl } from '../../remote/rpc/address.js'
import { contextOf, Store } from '../../store.js'
import { runningNode, savedIndexOf } from '../cluster/status.js'
import { command, DAMAGED, type Invocation, type Options, OUTPUT, UsageError } from '../command.js'
import { check, withJournal } from '../journal-check.js'
import { JOURNAL, journalWords, requiredJournal, unusedNameProblem } from '../journals.js'
import { readKeys } from '../keys.js'
import { STORE, withOwnCopy } from '../stores.js'
import { counted, type Terminal } from '../terminal.js'
import { shellWord } from '../text.js'

const ACTIONS = ['check', 'restore', 'leave']

const OPTIONS = {
  ...JOURNAL,
  yes: { type: 'boolean', short: 'y', help: 'restore or leave, instead of only previewing it' },
  ...OUTPUT,
  ...STORE,
  'journal-name': JOURNAL['journal-name'],
} as const satisfies Options

type JournalCall = Invocation<typeof OPTIONS>

export const journal = command({
  summary: "check a cluster's journal, begin a new one, or leave it",
  usage: 'check|restore|leave [DIR...]',
  actions: ACTIONS,
  options: OPTIONS,
  examples: [
    'tetralog journal check data https://two.example.com:2113 --journal postgres://db/events --journal-name shop',
    'tetralog journal restore data --journal postgres://db/events --journal-name shop-2 --yes',
    'tetralog journal leave data --yes',
  ],
  notes: `'journal check' reads all unpruned entries, verifies the named nodes and backups, and compares them
with the journal. It changes nothing. It reports the journal's range, the first missing or changed
entry, each copy's status, the furthest copy, and what to run next. Name all nodes, because only a
copy that is further ahead reveals a truncated journal. Each copy gets one of these verdicts:

- 'fits': it can continue with the journal, as far as that is intact.
- 'ahead': it applied entries that the journal has lost.
- 'differs': it applied entries that differ from those in the journal.
- 'behind': it needs entries that are pruned.
- 'elsewhere': it follows another journal of this store, as after a restore.
- 'foreign': it belongs to another store.

The exit code is ${DAMAGED} if an entry is missing or changed, or a copy is damaged or does not fit.
Otherwise it is 1 if something could not be read.

The JSON output has 'ok', 'first', 'last', 'fault', 'copies', 'unread', 'furthest' and 'next'. A
killed node may hold events beyond its saved entry, so each copy also lists its 'events' and
'deletions' (which include redactions, undeletions and retention runs). 'damage' marks a copy with
damaged files, and 'hasLosses' one that has lost values or events. Among copies with the same log,
an intact one counts as the furthest.

The suggested commands never modify a backup. In them, '"$TETRALOG_JOURNAL"' stands for an address
that may contain a password, and DIR for the directory of a node that you named by its URL.

'journal restore DIR' begins a new, empty journal from one copy. 'journal leave DIR' turns a copy
into an ordinary store, which can never rejoin. Both take the directory of a stopped node or a
backup, and only preview their effect without --yes. A default vault goes along with its store.`,
  manual: ['docs/operating/cluster.md'],
  async run(call) {
    const [action = '', ...locations] = call.args
    if (!ACTIONS.includes(action)) {
      const suggestion = suggest(action, ACTIONS)
      const hint = suggestion === undefined ? '' : `; did you mean '${suggestion}'?`
      throw new UsageError(
        `'tetralog journal' must be followed by check, restore or leave, not '${action}'${hint}`,
      )
    }
    if (action === 'check') return check(call, locations)
    const [directory, more] = locations
    if (directory === undefined) throw new UsageError('DIR is missing')
    if (more !== undefined) throw new UsageError(`'${more}' is one argument too many`)
    if (isServerUrl(directory)) {
      throw new UsageError(
        `'tetralog journal ${action}' works on files, and takes no URL: stop the node, and run it on its machine, with its directory`,
      )
    }
    await (action === 'restore' ? restore : leave)({ ...call, args: locations }, directory).catch(
      (error: unknown) => {
        if (!(error instanceof TetralogError) || error.code !== 'ERR_LOCKED') throw error
        const holder = error.pid === undefined ? 'another process' : `process ${error.pid}`
        throw new Error(`${directory} is open for writing in ${holder}: stop that first`, {
          cause: error,
        })
      },
    )
    return undefined
  },
})

/** Reads the status of a copy. `item` is undefined if it is not a node. */
function statusOf(
  call: JournalCall,
): Promise<{ events: number; item: number | undefined; running: boolean }> {
  return withOwnCopy(call, async (store) => ({
    events: (await store.head()) + 1,
    item: (await savedIndexOf(store))?.n,
    running: (await runningNode(store)) !== undefined,
  }))
}

async function printResult(
  terminal: Terminal,
  lines: readonly string[],
  result: object,
): Promise<void> {
  if (!terminal.isTable) return terminal.line(stringifyJson(result))
  for (const line of lines) await terminal.text(line)
}

const confirmationHint = (isRunning: boolean): string =>
  `${isRunning ? 'Stop the node, and run' : 'Run'} this with '--yes' to do it`

/** Every node of a new journal is made from this copy, so all its bytes are verified. */
async function refuseDamaged(call: JournalCall, directory: string): Promise<void> {
  const { signal, terminal } = call
  const { ok, damage } = await withOwnCopy(call, (store) =>
    store.verify({ signal, onProgress: terminal.progress }),
  )
  if (ok) return
  throw new Error(
    `${directory} is damaged (${damage[0]?.reason}): restore from another copy, or run 'tetralog repair ${shellWord(directory)}' first`,
  )
}

/** Returns the directory of the store's default vault, if it uses one. */
const defaultVaultIn = (call: JournalCall, name: string): Promise<string | undefined> =>
  withOwnCopy(call, (store) =>
    withDefaultVault(contextOf(store, 'stats'), `'tetralog ${name}'`, async ({ path }) => path),
  )

async function restoreVault(
  { values }: JournalCall,
  directory: string,
  dryRun: boolean,
): Promise<void> {
  const vault = await Store.open(directory, { readOnly: true })
  const saved = await savedIndexOf(vault).finally(() => vault.close())
  const journal = homeOf(await requiredJournal(values))?.vault()
  if (journal === undefined) {
    if (saved?.n === 1) return
    throw new Error(
      `only a PostgreSQL journal has a default vault, so this store's needs a journal of its own: first run 'tetralog journal restore ${shellWord(directory)}' with another name, and pass that vault as encryption.vault from then on`,
    )
  }
  if (dryRun) return
  const [first] = await journal.read(0).finally(() => journal.close())
  // An interrupted run may have restored it already.
  if (first === undefined || saved?.hash !== hashOf(first.item))
    await restoreJournal(directory, journal, JOURNAL_TIMEOUT_MS)
}

function restore(call: JournalCall, directory: string): Promise<void> {
  const { values, terminal } = call
  const dryRun = values.yes !== true
  // The operator would go on to drop the journal with the old name, which would be the new one.
  const problem = unusedNameProblem(values)
  if (problem !== undefined) throw new UsageError(problem)
  return withJournal(call, async (journal) => {
    const { events, item, running } = await statusOf(call)
    const name = journal.label === undefined ? 'the journal' : `the journal ${journal.label}`
    if ((await journal.last()) > 0) {
      throw new Error(
        `${name} is not empty, and stays as it is: pass one that was never used, as in ${journalWords(values, true)}`,
      )
    }
    await refuseDamaged(call, directory)
    const vault = await defaultVaultIn(call, 'journal restore')
    // The vault comes first, so that no store is left without it.
    if (vault !== undefined) await restoreVault(call, vault, dryRun)
    if (!dryRun)
      await restoreJournal(
        directory,
        journal,
        JOURNAL_TIMEOUT_MS,
        await readKeys(values, directory),
      )
    const asOf = item === undefined ? '' : `, as of entry ${item} of the old one`
    const lines = [
      `${directory} ${dryRun ? 'would begin' : 'has begun'} ${name} with ${counted(events, 'event', 'events')}${asOf}. Events, deletions and values that only other copies have are not included`,
      "Nodes at the same entry continue when they are started with the new journal. All others refuse to write until they are replaced with 'tetralog clone'",
      'A node that still runs with the old journal does not learn of the new one: stop them all',
      dryRun
        ? confirmationHint(running)
        : `Start this one first: tetralog serve ${shellWord(directory)} ${journalWords(values)}`,
    ]
    await printResult(terminal, lines, { dryRun, journal: journal.label, events, item })
  })
}

async function leave(call: JournalCall, directory: string): Promise<void> {
  const { values, terminal } = call
  const dryRun = values.yes !== true
  const { events, item, running } = await statusOf(call)
  // A node whose applied index was lost to damage is still a node, which only the real run can detect.
  const vault = await defaultVaultIn(call, 'journal leave')
  if (vault && !dryRun) await leaveCluster(vault)
  const wasNode = dryRun
    ? item !== undefined
    : await leaveCluster(directory, await readKeys(values, directory))
  const lines = [
    `${directory} ${dryRun ? 'would be' : 'is'} an ordinary store with ${counted(events, 'event', 'events')}, permanently. It receives nothing more from the journal, and cannot join it again`,
    'The other nodes continue without it, and do not get what is written here. They list it, and keep the entries that it has not seen, until it is removed',
    ...(dryRun ? [confirmationHint(running)] : []),
  ]
  const plain = dryRun
    ? `${directory} has no applied index in a journal. If it still asks for a journal, '--yes' makes it an ordinary store`
    : `${directory} is an ordinary store already`
  await printResult(terminal, wasNode ? lines : [plain], { dryRun, wasNode, events, item })
}
