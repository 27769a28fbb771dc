// The simplest back end of a bucket, for modules that delay or count its requests. It never syncs.
import { mkdir, open, readdir, readFile, rename, rm, writeFile } from 'node:fs/promises'
import { dirname, join, relative } from 'node:path'
import type { BucketBackend } from 'tetralog'

function unlessMissing(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error
}

async function readRange(path: string, offset: number, length: number): Promise<Uint8Array> {
  const file = await open(path)
  const reading = file.read(Buffer.allocUnsafe(length), 0, length, offset)
  const { buffer, bytesRead } = await reading.finally(() => file.close())
  return buffer.subarray(0, bytesRead)
}

export const objectsIn = (root: string): BucketBackend => ({
  async put(key, body) {
    const [path, temporary] = [join(root, key), `${root}-${Math.random()}`]
    await mkdir(dirname(path), { recursive: true })
    await writeFile(temporary, body)
    await rename(temporary, path)
  },
  get(key, range) {
    const path = join(root, key)
    return (range ? readRange(path, range.offset, range.length) : readFile(path)).catch(
      unlessMissing,
    )
  },
  async list(prefix) {
    const entries = await readdir(root, { recursive: true, withFileTypes: true }).catch(
      unlessMissing,
    )
    return (entries ?? [])
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => relative(root, join(parentPath, name)).replaceAll('\\', '/'))
      .filter((key) => key.startsWith(prefix))
  },
  delete: (key) => rm(join(root, key), { force: true }),
})
