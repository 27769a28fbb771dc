// Reads files as somebody would who searches them for deleted data: decompressed.
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { constants, gunzipSync } from 'node:zlib'

/** Without the command `zstd`, the simulation has neither compression nor buckets, because it could not search the files. */
export const hasZstd = spawnSync('zstd', ['--version']).status === 0

/** A kill may have cut off a file, so this returns as much as can be decompressed. */
export function contentOf(path) {
  const input = readFileSync(path)
  if (path.endsWith('.gz')) return gunzipSync(input, { finishFlush: constants.Z_SYNC_FLUSH })
  // Temporary files have no ending that would tell. A bucket's increments begin with a skippable frame.
  if (!['28b52ffd', '502a4d18'].includes(input.toString('hex', 0, 4))) return input
  return spawnSync('zstd', ['-d', '-c'], { input, maxBuffer: 2 ** 30 }).stdout
}
