// A small file system in a mount namespace of its own, which disappears with the process that holds it.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { temporaryFolder } from './stores.js'

export const canMount =
  process.platform === 'linux' &&
  spawnSync('unshare', ['-rm', 'mount', '-t', 'tmpfs', 'none', '/mnt']).status === 0

/** Returns the root of an empty tmpfs. */
export async function smallDisk(mebibytes: number): Promise<string> {
  const folder = temporaryFolder()
  const script = `mount -t tmpfs -o size=${mebibytes}m none "$0" && echo && exec cat`
  const holder = spawn('unshare', ['-rm', 'sh', '-c', script, folder])
  onTestFinished(() => void holder.stdin.end())
  await once(holder.stdout, 'data')
  return `/proc/${holder.pid}/root${folder}`
}

/** Takes every free block of a disk, as another program would. */
export function fillDisk(disk: string): void {
  for (const bytes of [1 << 20, 4096]) {
    try {
      for (const block = Buffer.alloc(bytes); ;) appendFileSync(join(disk, 'ballast'), block)
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOSPC') throw error
    }
  }
}
