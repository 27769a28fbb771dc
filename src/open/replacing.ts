// Replaces a node's copy of the store if the journal does not continue it. The database wins, but only if it has this same
// journal, or the copy has no events, and only if it is complete. The former copy is deleted only if the new one has all
// that it had.

import { existsSync } from 'node:fs'
import { mkdir, readdir, rename, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { readBase } from '../cluster/base.js'
import { isBehind } from '../cluster/errors.js'
import { CLUSTER_STATS } from '../cluster/interface/calls.js'
import { FORMER_COPY, formerCopiesIn } from '../cluster/interface/former-copies.js'
import { Members } from '../cluster/members.js'
import { NODE_FILE } from '../cluster/node-id.js'
import { savedIndexIn } from '../cluster/saved-index.js'
import { isIntactAfter, startingPointOf } from '../cluster/starting-point.js'
import { lockDirectory } from '../core/addon/binding.js'
import { closeStore } from '../core/close.js'
import type { StoreContext } from '../core/context.js'
import { fromNative, fromSystem, hasCode } from '../core/errors/errors.js'
import { dateNow, now, stringifyJson, wait } from '../core/loop/platform.js'
import { readHead } from '../core/read/single-events.js'
import { readFileAtMost, SMALL_FILE_BYTES } from '../files/bounded-reads.js'
import { syncFolder } from '../files/folders.js'
import { withHome } from './from-base.js'
import { isBlankNode } from './node.js'
import type { OpenOptions } from './options.js'
import { isStoreEntry, isVacant } from './staging.js'

/** The files are moved here first. An opening that finds this folder finishes the move. */
const MOVING = '.moving'
/** The file in a former copy that says where its log ends. A copy that was ahead of its journal has an empty one. */
const EXTENT = '.extent'
/** The extent of a copy that has nothing. */
const BLANK = 'blank'
/** Other processes that share the directory need a moment to find the same problem, and to close. */
const LOCK_WAIT = { totalMs: 3000, pauseMs: 50 } as const

/** A node is not listed until it has caught up, so the journal may be pruned past its new copy too. It then starts again. */
const ATTEMPTS = 5

/** `open` must fill an empty directory, if it may create one. */
export async function openOrReplace(
  path: string,
  options: OpenOptions,
  open: (create: boolean) => Promise<StoreContext>,
): Promise<StoreContext> {
  for (let attempt = 1; ; attempt++) {
    await whileLocked(
      path,
      () => finishMoving(path),
      async () => !existsSync(join(path, MOVING)),
    )
    const uncompared = await formerCopiesIn(path, [FORMER_COPY.uncompared]).catch(() => [])
    const node = await textOf(join(path, NODE_FILE))
    // Another process of a shared directory may replace the copy at any moment.
    const isReplaced = async (): Promise<boolean> =>
      existsSync(join(path, MOVING)) ||
      (node !== undefined && node !== (await textOf(join(path, NODE_FILE))))
    const replace = (extent: string): Promise<boolean> =>
      whileLocked(path, async () => (await isReplaced()) || moveAway(path, extent), isReplaced)
    const mayRetry = attempt < ATTEMPTS
    let context: StoreContext | undefined
    try {
      context = await open(options.create || uncompared.length > 0)
      const extent = mayRetry ? await extentIfReplaceable(context, options) : undefined
      if (extent === undefined && !(await isReplaced())) {
        await compareFormerCopies(path, context)
        await removeObsoleteCopies(path)
        return context
      }
      await closeStore(context)
      if (!(await replace(extent as string))) attempt = ATTEMPTS
    } catch (error) {
      if (context?.session.closed === false) await closeStore(context).catch(() => {})
      if (hasCode(error, 'ERR_DISK_FULL') && uncompared.length > 0)
        (error as Error).message +=
          ` The node's outdated copy in ${join(path, uncompared[0] as string)} takes up space too. You may delete it, unless the database has lost writes in a restore or a failover.`
      if (!mayRetry) throw fromSystem(path, error)
      if (isBehind(error) && (await isBlankNode(path, options.integrity))) await replace(BLANK)
      // A node with a link has already tried its peers for long enough.
      const isOvertaken = isBehind(error) && !options.node?.link && (await isVacant(path))
      if (!isOvertaken && !(await isReplaced())) throw fromSystem(path, error)
    }
  }
}

const textOf = (file: string): Promise<string | undefined> =>
  readFileAtMost(file, SMALL_FILE_BYTES).then(String, () => undefined)

/** Identifies the first events and deletions of a log. */
async function extentOf({ session }: StoreContext, head: number, epoch: number): Promise<string> {
  const [checkpoint, deletions] = [await session.checkpointAt(head), session.addon.epochHash(epoch)]
  return `${head} ${epoch} ${stringifyJson([checkpoint, deletions])}`
}

/** Returns undefined unless the copy has to be replaced, and may be. */
async function extentIfReplaceable(
  context: StoreContext,
  options: OpenOptions,
): Promise<string | undefined> {
  const { session, state, writer } = context
  const cluster = await writer.call(CLUSTER_STATS, undefined)
  const reason = cluster?.problem?.reason
  if (reason !== 'behind' && reason !== 'shortened' && reason !== 'changed') return undefined
  const usesBase = options.bucket === undefined && !session.hasCold
  const members = new Members(state, cluster?.node as string, undefined, { usesBase })
  await members.load()
  if (!members.allUseBase) return undefined
  const own = await savedIndexIn(state)
  const head = await readHead(session)
  return await withHome(options, async (keyed, home) => {
    const start = await startingPointOf(keyed, home, (await readBase(keyed.journal, home)).base)
    const isOwn = start?.entry.journal === own?.journal
    // A node that starts before a restore creates a store without events.
    if (start === undefined || !(isOwn || head < 0) || !(await isIntactAfter(keyed, start)))
      return undefined
    return isOwn && reason === 'behind' ? extentOf(context, head, session.addon.deletionEpoch) : ''
  })
}

/** Returns false if a running process keeps the lock. Its node has stopped, and says so. */
async function whileLocked(
  path: string,
  work: () => Promise<unknown>,
  isDone: () => Promise<boolean>,
): Promise<boolean> {
  for (const until = now() + LOCK_WAIT.totalMs; now() < until; await wait(LOCK_WAIT.pauseMs)) {
    if (await isDone()) return true
    const lock = await lockDirectory(path).catch((thrown: unknown) => {
      const error = fromNative(thrown)
      if (!hasCode(error, 'ERR_LOCKED')) throw error
    })
    if (lock === undefined) continue
    await work()
      .catch((error: unknown) => Promise.reject(fromSystem(path, error)))
      .finally(() => lock.release())
    return true
  }
  return false
}

async function moveAway(path: string, extent: string): Promise<void> {
  await mkdir(join(path, MOVING), 0o700)
  await writeFile(join(path, MOVING, EXTENT), extent, { flush: true })
  await syncFolder(path)
  await finishMoving(path)
}

/** The manifest goes last, so that the directory never counts as empty while it has a part of the copy. */
async function finishMoving(path: string): Promise<void> {
  const folder = join(path, MOVING)
  if (!existsSync(folder)) return
  if (!existsSync(join(folder, 'MANIFEST'))) {
    const names = (await readdir(path)).filter(isStoreEntry)
    for (const name of names.sort((a, b) => Number(a === 'MANIFEST') - Number(b === 'MANIFEST')))
      await rename(join(path, name), join(folder, name))
    await syncFolder(folder)
  }
  const time = new Date(dateNow()).toISOString().replaceAll(/[-:.]/g, '')
  await rename(folder, join(path, FORMER_COPY.uncompared + time))
  await syncFolder(path)
}

/** Marks each former copy that was merely behind as obsolete, and sets the others aside. A copy may be behind and have lost writes too. */
async function compareFormerCopies(path: string, context: StoreContext): Promise<void> {
  const names = await formerCopiesIn(path, [FORMER_COPY.uncompared])
  if (names.length === 0) return
  const isCurrent = await context.session.catchUp?.().then(
    () => true,
    () => false,
  )
  for (const name of isCurrent ? names : []) {
    const folder = join(path, name)
    const extent = (await textOf(join(folder, EXTENT))) ?? ''
    const [head = Number.NaN, epoch = Number.NaN] = extent.split(' ', 2).map(Number)
    const isContained =
      epoch >= 0 &&
      head <= (await readHead(context.session)) &&
      extent === (await extentOf(context, head, epoch))
    const verdict = isContained || extent === BLANK ? FORMER_COPY.obsolete : FORMER_COPY.setAside
    const renamed = join(path, name.replace(FORMER_COPY.uncompared, verdict))
    // Another process of a shared directory may have been first.
    await rename(folder, renamed).catch((error) => !existsSync(folder) || Promise.reject(error))
  }
}

/** A copy is renamed first, so that neither another process nor the next opening judges a half-removed one. */
async function removeObsoleteCopies(path: string): Promise<void> {
  for (const name of await formerCopiesIn(path, [FORMER_COPY.obsolete]))
    await rm(join(path, name), { recursive: true, force: true })
}
