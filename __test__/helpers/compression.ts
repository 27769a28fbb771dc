// Stores with compressed or cold segments, and files in the format of zstd.
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { expect, vi } from 'vitest'
import type { Store } from '../../index.js'

export const SMALL = { segmentMaxBytes: 1 << 20, durability: 'none' } as const
export const COMPRESSING = { ...SMALL, compressAfterBytes: 0 } as const

/** Whether the command `zstd` is installed. */
export const hasZstd = spawnSync('zstd', ['--version']).status === 0

/** Returns the output of the command `zstd`. */
export function zstd(words: readonly string[], input?: Uint8Array | string): Buffer {
  const ended = spawnSync('zstd', ['-q', '-c', ...words], { input, maxBuffer: 2 ** 30 })
  expect(ended.status, String(ended.stderr)).toBe(0)
  return ended.stdout
}

/** Appends 3,500 events of the entities `order:0` to `order:9`, which fill three small segments. */
export async function fillSegments(store: Store): Promise<void> {
  for (let first = 0; first < 3500; first += 100) {
    const events = Array.from({ length: 100 }, (_, nth) => {
      const entity = `order:${nth % 10}`
      const payload = { number: first + nth, note: `note of ${entity}. `.repeat(52) }
      return { entity, fact: 'placed', payload }
    })
    await store.append(events)
  }
}

function segmentFiles(folder: string, ending: string): string[] {
  const segments = join(folder, 'segments')
  const names = existsSync(segments) ? readdirSync(segments) : []
  return names.filter((name) => name.endsWith(ending)).map((name) => join(segments, name))
}

export const compressedFiles = (folder: string): string[] => segmentFiles(folder, '.seg.zst')

export const coldFiles = (folder: string): string[] => segmentFiles(folder, '.seg.cold')

/** Waits until the store has this many compressed segments, without their plain files. */
export function compression(folder: string, segments = 3): Promise<void> {
  const check = (): void => {
    const names = readdirSync(join(folder, 'segments'))
    const isDone = (name: string) => name.endsWith('.zst') && !names.includes(name.slice(0, -4))
    expect(names.filter(isDone).length).toBeGreaterThanOrEqual(segments)
  }
  return vi.waitFor(check, { timeout: 25_000, interval: 20 })
}

/** Waits until the store has this many cold segments, without their other files. */
export function offloading(folder: string, segments = 3): Promise<void> {
  const isDone = (path: string) =>
    ['', '.zst'].every((other) => !existsSync(path.replace(/\.cold$/, other)))
  const check = () =>
    expect(coldFiles(folder).filter(isDone).length).toBeGreaterThanOrEqual(segments)
  return vi.waitFor(check, { timeout: 25_000, interval: 20 })
}
