// GET /copy streams the files of a node to 'tetralog clone'. It sends a temporary backup, so appends and compactions cannot
// change the files meanwhile.
import { createHash, hash } from 'node:crypto'
import { createReadStream } from 'node:fs'
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join, sep } from 'node:path'
import { COPY_TYPE, type CopyLine, isCopied } from '../../cluster/copy-stream.js'
import { runWithProgress } from '../../core/addon/progress.js'
import {
  clearInterval,
  hostname,
  isAlive,
  pid,
  setInterval,
  stringifyJson,
} from '../../core/loop/platform.js'
import type { Store } from '../../store.js'
import { contextOf } from '../../store.js'
import { HttpError } from '../core/problem-details.js'
import type { HttpExchange } from './exchange.js'
import type { HttpCall } from './route.js'

const PROGRESS_MS = 1000
const PIECE_BYTES = 1 << 20

/** The folders of the copies in progress. */
const inUse = new Set<string>()

const sendLine = (exchange: HttpExchange, line: CopyLine): Promise<void> | undefined =>
  exchange.write(`${stringifyJson(line)}\n`)

export async function sendCopy({ store, exchange, stopping }: HttpCall): Promise<void> {
  if (!contextOf(store, 'backup').info.isNode) {
    const detail =
      "The store is not a cluster node: serve it with --journal first, or copy it with 'tetralog backup' on its machine."
    throw new HttpError(409, 'ERR_INVALID_ARGUMENT', detail, { argument: 'store' })
  }
  // The copy is a backup, which would download the cold segments to this machine's disk.
  if ((await store.stats()).coldBytes > 0) {
    const detail =
      "The node has cold segments, so it cannot be cloned. Copy its backup to a new prefix with 'tetralog restore --to-bucket', and start the new node with that."
    throw new HttpError(409, 'ERR_INVALID_ARGUMENT', detail, { argument: 'store' })
  }
  exchange.begin(200, { 'content-type': COPY_TYPE, 'x-accel-buffering': 'no' })
  if (exchange.method === 'HEAD') return exchange.end()
  const cut = (): void => exchange.cut()
  stopping.addEventListener('abort', cut)
  let folder: string | undefined
  try {
    try {
      folder = await newFolder(store)
      await prepare(store, folder, exchange)
    } catch (error) {
      const why = `${(error as Error).message} (it makes a backup in ${tmpdir()} first; its variable TMPDIR selects another directory)`
      await sendLine(exchange, { error: why })
      return exchange.end()
    }
    await sendFiles(folder, exchange)
    exchange.end()
  } finally {
    stopping.removeEventListener('abort', cut)
    if (folder !== undefined) {
      inUse.delete(folder)
      await rm(folder, { recursive: true, force: true })
    }
  }
}

/** Makes a folder that only this user can read, and removes those that a killed server of the same directory has left. */
async function newFolder(store: Store): Promise<string> {
  const own = hash('sha256', `${hostname()} ${store.id} ${contextOf(store, 'backup').path}`)
  const prefix = `tetralog-copy-${own.slice(0, 16)}-`
  const names = await readdir(tmpdir())
  const folder = await mkdtemp(join(tmpdir(), `${prefix}${pid}-`))
  inUse.add(folder)
  for (const name of names.filter((name) => name.startsWith(prefix))) {
    const [path, owner] = [join(tmpdir(), name), Number.parseInt(name.slice(prefix.length), 10)]
    if (owner === pid ? inUse.has(path) : isAlive(owner)) continue
    await rm(path, { recursive: true, force: true }).catch(() => {})
  }
  return folder
}

/** Makes the backup. It avoids `store.backup()`, which would allow the journal to be pruned as if this copy were kept. */
async function prepare(store: Store, folder: string, exchange: HttpExchange): Promise<void> {
  const { session } = contextOf(store, 'backup')
  let preparing = { bytes: 0, share: 0 }
  const reportProgress = (): void => void sendLine(exchange, { preparing })
  const timer = setInterval(reportProgress, PROGRESS_MS)
  reportProgress()
  try {
    const onProgress = ({ bytes, share }: typeof preparing): void => {
      preparing = { bytes, share }
    }
    await store.head()
    await runWithProgress(
      { signal: exchange.signal, onProgress },
      (opening) => session.addon.backup(folder, opening),
      async () => {},
    )
  } finally {
    clearInterval(timer)
  }
}

async function sendFiles(folder: string, exchange: HttpExchange): Promise<void> {
  const files: { file: string; bytes: number }[] = []
  for (const path of await readdir(folder, { recursive: true })) {
    const [file, found] = [path.replaceAll(sep, '/'), await stat(join(folder, path))]
    if (found.isFile() && isCopied(file)) files.push({ file, bytes: found.size })
  }
  await sendLine(exchange, {
    files: files.length,
    total: files.reduce((sum, { bytes }) => sum + bytes, 0),
  })
  for (const one of files) {
    const [path, sum] = [join(folder, one.file), createHash('sha256')]
    await sendLine(exchange, one)
    for await (const piece of createReadStream(path, { highWaterMark: PIECE_BYTES })) {
      if (exchange.isAbandoned) return
      sum.update(piece)
      await exchange.write(piece)
    }
    await sendLine(exchange, { sha256: sum.digest('hex') })
    await rm(path)
  }
}
