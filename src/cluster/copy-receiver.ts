// Receives the files that a node sends for a clone, verifies their hashes, and writes them to a folder.

import { createHash } from 'node:crypto'
import { mkdir, open } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { parseJson } from '../core/loop/platform.js'
import { syncFile } from '../files/file-sync.js'
import type { Progress } from '../types/index.js'
import { type CopyLine, isCopied } from './copy-stream.js'

const MAX_LINE_BYTES = 64 * 1024

const garbled = (): Error => new Error('its response is not a copy of a node')

/** Reads JSON lines and raw bytes from one stream. */
class ChunkReader {
  readonly #chunks: AsyncIterator<Buffer>
  #rest: Buffer = Buffer.alloc(0)

  constructor(chunks: AsyncIterable<Buffer>) {
    this.#chunks = chunks[Symbol.asyncIterator]()
  }

  async #more(): Promise<void> {
    const { done, value } = await this.#chunks.next()
    if (done) throw new Error('its response ended before the copy was complete')
    this.#rest = this.#rest.length === 0 ? value : Buffer.concat([this.#rest, value])
  }

  async piece(maxBytes: number): Promise<Buffer> {
    if (this.#rest.length === 0) await this.#more()
    const piece = this.#rest.subarray(0, maxBytes)
    this.#rest = this.#rest.subarray(piece.length)
    return piece
  }

  async line(): Promise<CopyLine> {
    while (!this.#rest.includes('\n')) {
      if (this.#rest.length > MAX_LINE_BYTES) throw garbled()
      await this.#more()
    }
    const text = (await this.piece(this.#rest.indexOf('\n') + 1)).toString()
    try {
      return { ...(parseJson(text) as CopyLine) }
    } catch {
      throw garbled()
    }
  }
}

/**
 * Writes the copy into `folder`. Except for disk errors, messages call the sender "it", and the caller adds its name.
 */
export async function receiveCopy(
  chunks: AsyncIterable<Buffer>,
  folder: string,
  onProgress: (progress: Progress) => void,
): Promise<void> {
  const incoming = new ChunkReader(chunks)
  let first = await incoming.line()
  for (; 'preparing' in first; first = await incoming.line()) onProgress(first.preparing)
  if ('error' in first) throw new Error(`it cannot make a copy: ${first.error}`)
  if (!('files' in first)) throw garbled()
  let bytes = 0
  for (let nth = 0; nth < first.files; nth++) {
    const head = await incoming.line()
    if (!('file' in head) || !isCopied(String(head.file))) throw garbled()
    const [path, sum] = [join(folder, head.file), createHash('sha256')]
    await mkdir(dirname(path), { recursive: true })
    const file = await open(path, 'wx')
    try {
      for (let left = head.bytes; left > 0;) {
        const piece = await incoming.piece(left)
        sum.update(piece)
        await file.writeFile(piece)
        left -= piece.length
        bytes += piece.length
        onProgress({ bytes, share: bytes / first.total })
      }
      await syncFile(file)
    } finally {
      await file.close()
    }
    const end = await incoming.line()
    if (!('sha256' in end) || end.sha256 !== sum.digest('hex')) {
      throw new Error(`its file ${head.file} was corrupted in transit`)
    }
  }
}
