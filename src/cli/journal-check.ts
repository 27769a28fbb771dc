// `journal check`: reads the named copies and the journal, and reports what to run next.

import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { itemKeysOf } from '../cluster/item-macs.js'
import { NODE_FILE } from '../cluster/node-id.js'
import { JOURNAL_TIMEOUT_MS } from '../cluster/options.js'
import { TimeoutJournal } from '../cluster/timeout-journal.js'
import { removalsOf } from '../core/addon/engine.js'
import { offAbort, onAbort } from '../core/loop/abort.js'
import { stringifyJson } from '../core/loop/platform.js'
import { isServerUrl } from '../remote/rpc/address.js'
import { contextOf } from '../store.js'
import type { Journal } from '../types/index.js'
import {
  type CheckResult,
  type CopyVerdict,
  checkJournal,
  isSameExtent,
  type StoreCopy,
} from './cluster/check.js'
import { isComplete, runningNode, savedIndexOf } from './cluster/status.js'
import { DAMAGED, FAILED, type Invocation, UsageError } from './command.js'
import { type JOURNAL, journalWords, requiredJournal, withJournalAdvice } from './journals.js'
import { KEYS, readKeys } from './keys.js'
import { SERVER } from './servers.js'
import { type STORE, withOwnCopy } from './stores.js'
import { counted } from './terminal.js'
import { shellWord } from './text.js'

type CheckCall = Invocation<typeof JOURNAL & Omit<typeof STORE, keyof typeof JOURNAL>>

/** What was read from one of the named nodes or backups. */
interface CopyStatus extends StoreCopy {
  readonly name: string
  readonly running: boolean
  /** Whether no node has ever run in the directory. */
  readonly isBackup: boolean
  /** The first damage of its files. */
  readonly damage: string | undefined
  /** Whether damage, repaired or not, has destroyed values or events that other copies may still have. */
  readonly hasLosses: boolean
}

type Assessment = CopyStatus & { readonly verdict: CopyVerdict }

/** A piece of advice for the operator, and the command that carries it out. */
interface Step {
  readonly step: string
  readonly command?: string
}

const VERDICTS: Readonly<Record<CopyVerdict, string>> = {
  fits: 'it fits',
  ahead: 'it has entries that the journal has lost',
  differs: 'it has applied entries that differ from the journal',
  behind: 'the entries that it needs are pruned',
  elsewhere: 'it follows another journal of this store',
  foreign: 'it belongs to another store',
}

/** Runs `work` with the journal that the options name. Its calls time out, and a signal closes it. */
export async function withJournal<T>(
  { values, signal }: Invocation<typeof JOURNAL>,
  work: (journal: Journal) => Promise<T>,
): Promise<T> {
  const journal = new TimeoutJournal(await requiredJournal(values), JOURNAL_TIMEOUT_MS)
  const close = (): Promise<void> => journal.close()
  onAbort(signal, close)
  try {
    return await work(journal)
  } catch (error) {
    throw withJournalAdvice(error)
  } finally {
    offAbort(signal, close)
    await close()
  }
}

export function check(call: CheckCall, names: readonly string[]): Promise<number | undefined> {
  const { terminal, signal, values } = call
  terminal.stopWhenOutputCloses()
  return withJournal(call, async (journal) => {
    const keys = itemKeysOf(await readKeys(values, undefined))
    const found: CopyStatus[] = []
    const unread: { name: string; error: string }[] = []
    for (const name of names.flatMap((word) => (isServerUrl(word) ? word.split(',') : word))) {
      try {
        found.push(await readCopy(call, name))
      } catch (error) {
        if (error instanceof UsageError || signal.aborted) throw error
        unread.push({ name, error: (error as Error).message })
      }
    }
    const checked = await checkJournal({ journal, keys }, found, signal, terminal.progress)
    const { first, last, store, fault, verdicts } = checked
    const copies = found.map((copy, nth) => ({ ...copy, verdict: verdicts[nth] as CopyVerdict }))
    const furthest = furthestOf(copies)
    const next = [
      ...(unread.length > 0
        ? [
            {
              step: 'Check again with the copies that could not be read: one of them may be further ahead',
            },
          ]
        : []),
      ...stepsOf(checked, copies, furthest, values),
    ]
    const isHealthy = fault === undefined && copies.every(isFit)
    if (terminal.isTable) {
      const name = journal.label === undefined ? 'The journal' : `The journal ${journal.label}`
      const pruned = first > 1 ? '; those before are pruned' : ''
      const whole = fault === undefined && last > 0 ? ', and is intact' : ''
      await terminal.text(
        last === 0
          ? `${name} is empty`
          : `${name} has ${first === last ? `entry ${last}` : `entries ${first} to ${last}`}${whole}${pruned}`,
      )
      if (fault !== undefined)
        await terminal.text(`${fault.kind === 'newer' ? 'unread' : 'damaged'}: ${fault.message}`)
      for (const copy of copies) {
        const status = `${copy.running ? 'runs' : 'is'} at entry ${copy.item}, with ${counted(copy.events, 'event', 'events')}${copy.tombstones > 0 ? ` and ${counted(copy.tombstones, 'deletion', 'deletions')}` : ''}`
        const mark =
          copy === furthest && copies.length > 1
            ? `. No ${copies.every(isIntact) ? '' : 'better '}copy is further ahead`
            : ''
        await terminal.text(
          `${copy.name} ${status}: ${VERDICTS[copy.verdict]}${damageClauseOf(copy)}${mark}`,
        )
      }
      for (const { name, error } of unread) await terminal.text(`${name} cannot be read: ${error}`)
      for (const { step, command } of next) {
        await terminal.text(command === undefined ? step : `${step}:`)
        if (command !== undefined) await terminal.text(`  ${command}`)
      }
    } else {
      const rows = copies.map(
        ({ name, running, item, events, tombstones, verdict, damage, hasLosses }) => ({
          name,
          running,
          item,
          events,
          deletions: tombstones,
          verdict,
          damage,
          ...(hasLosses && { hasLosses }),
        }),
      )
      const ok = isHealthy && unread.length === 0
      const all = { ok, journal: journal.label, store, first, last, fault, copies: rows, unread }
      await terminal.line(stringifyJson({ ...all, furthest: furthest?.name, next }))
    }
    if (fault?.kind === 'newer') return FAILED
    if (!isHealthy) return DAMAGED
    return unread.length > 0 ? FAILED : undefined
  })
}

function readCopy(call: CheckCall, name: string): Promise<CopyStatus> {
  const others = isServerUrl(name) ? KEYS : SERVER
  const values = Object.fromEntries(Object.entries(call.values).filter(([one]) => !(one in others)))
  const own = { ...call, args: [name], values }
  return withOwnCopy(own, async (store) => {
    const appliedIndex = await savedIndexOf(store)
    if (appliedIndex === undefined) throw new Error('it is not a cluster node or a backup of one')
    const node = await runningNode(store)
    const { ok, damage } = await store.verify({
      signal: call.signal,
      onProgress: call.terminal.progress,
    })
    const [event] = ok ? await store.all({ backwards: true, limit: 1 }).toArray() : []
    const newest = event && {
      position: event.position,
      link: Buffer.from(event.link).toString('hex', 0, 8),
    }
    const [item, events] = [Math.max(appliedIndex.n, node?.item ?? 0), (await store.head()) + 1]
    const { native } = contextOf(store, 'stats').session
    const extent = { events, tombstones: removalsOf(native) }
    const health = {
      running: node !== undefined,
      isBackup: !isServerUrl(name) && !existsSync(join(name, NODE_FILE)),
      damage:
        damage[0] && `${damage[0].file ?? `segment ${damage[0].segment}`}: ${damage[0].reason}`,
      hasLosses: !(await isComplete(store)),
    }
    return { name, store: store.id, appliedIndex, item, newest, ...extent, ...health }
  })
}

const isIntact = ({ damage, hasLosses }: CopyStatus): boolean => damage === undefined && !hasLosses

const isFit = (copy: Assessment): boolean => copy.verdict === 'fits' && isIntact(copy)

function damageClauseOf({ damage, hasLosses }: CopyStatus): string {
  if (damage !== undefined) return `, but it is damaged (${damage})`
  return hasLosses ? ', but it has lost values or events to damage' : ''
}

/**
 * Returns the copy that is furthest ahead. Logs are compared first, because a saved applied index may lag behind its log.
 * Among copies with the same log, an intact one wins, although it may lack a few newer values. Copies of another store or
 * journal do not count.
 */
function furthestOf(copies: readonly Assessment[]): Assessment | undefined {
  const own = copies.filter(({ verdict }) => verdict !== 'foreign' && verdict !== 'elsewhere')
  return own.sort(
    (one, other) =>
      other.events - one.events ||
      other.tombstones - one.tombstones ||
      Number(isIntact(other)) - Number(isIntact(one)) ||
      other.item - one.item,
  )[0]
}

/** Returns the step that replaces a copy which cannot continue. A backup is never replaced: it may be the last good copy. */
function replacementStep(copy: Assessment, source: string): Step {
  const { name, running, isBackup } = copy
  if (isBackup) {
    return {
      step: `Keep ${name}, which is a backup, and start no node from it. Make the next backup of a running node in a new directory`,
    }
  }
  return {
    step: `${running ? `Stop ${name}, move its directory` : `Move ${name}`} away, and clone it again${isServerUrl(name) ? ', on its machine' : ''}`,
    command: `tetralog clone ${source} ${directoryOf(copy)}`,
  }
}

/**
 * Returns what the operator should do next. If the journal is intact, that is to clone again the copies that do not fit.
 * Otherwise it is to begin a new journal from the furthest copy.
 */
function stepsOf(
  { fault, last }: CheckResult,
  copies: readonly Assessment[],
  furthest: Assessment | undefined,
  values: CheckCall['values'],
): Step[] {
  if (fault?.kind === 'newer') return [{ step: 'Upgrade Tetralog, and check again' }]
  const steps: Step[] = copies
    .filter(({ verdict }) => verdict === 'foreign')
    .map(({ name }) => ({
      step: `Check the name of the journal, and whether ${name} is the copy that you mean`,
    }))
  const others = copies.filter(({ verdict }) => verdict !== 'foreign')
  if (fault === undefined) {
    const source = furthestOf(others.filter(isFit))
    const stuck = others.filter((copy) => !isFit(copy))
    return [
      ...steps,
      ...stuck.map((copy) =>
        replacementStep(copy, source ? shellWord(source.name) : 'URL_OF_A_NODE'),
      ),
    ]
  }
  if (furthest === undefined) {
    const command = `tetralog journal check DIR_OR_URL... ${journalWords(values)}`
    return [
      ...steps,
      { step: 'Name all nodes and the newest backup, to find the copy that is furthest', command },
    ]
  }
  if (last === 0)
    steps.push({
      step: 'Make sure that the address and the name are those of the nodes: a mistyped journal is empty too',
    })
  const [own, journal] = [directoryOf(furthest), journalWords(values, true)]
  const directory = furthest.isBackup ? 'DIR' : own
  const where = isServerUrl(furthest.name) ? ', on its machine' : ''
  if (furthest.isBackup) {
    steps.push({
      step: `Copy ${furthest.name} to the directory of a node, so that the backup stays as it is`,
      command: isIntact(furthest) ? `tetralog clone ${own} DIR` : `cp -a ${own} DIR`,
    })
  }
  if (furthest.damage !== undefined) {
    steps.push({
      step: `${furthest.name} is damaged, and no intact copy is as far. See what a repair would lose, then repair it${where}`,
      command: `tetralog repair ${directory}`,
    })
  }
  steps.push(
    {
      step: `Stop all nodes. Then begin a new journal from ${furthest.isBackup ? 'that copy' : furthest.name}${where}`,
      command: `tetralog journal restore ${directory} ${journal} --yes`,
    },
    {
      step: 'Start that node with the new journal, and its other options',
      command: `tetralog serve ${directory} ${journal}`,
    },
  )
  for (const copy of others.filter((copy) => copy !== furthest)) {
    const isSame =
      !copy.isBackup &&
      isIntact(copy) &&
      isIntact(furthest) &&
      copy.appliedIndex.chain === furthest.appliedIndex.chain &&
      copy.item === furthest.item &&
      isSameExtent(copy, furthest)
    steps.push(
      isSame
        ? { step: `Start ${copy.name} with the new journal: it is at the same entry` }
        : replacementStep(copy, furthest.isBackup ? 'URL_OF_A_NODE' : shellWord(furthest.name)),
    )
  }
  return steps
}

const directoryOf = ({ name }: CopyStatus): string => (isServerUrl(name) ? 'DIR' : shellWord(name))
