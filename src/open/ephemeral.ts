// Warns of a store in production whose only copy disappears with its container or at the next reboot.

import { statfsSync } from 'node:fs'
import process from 'node:process'
import { warn } from '../base/warnings.js'
import { DURABILITY } from '../native/layouts.js'
import type { OpenOptions } from './options.js'

/** The file systems by their magic numbers in Linux. */
const EPHEMERAL = new Map([
  [0x794c7630, 'overlayfs, and disappears with its container'],
  [0x01021994, 'tmpfs, and disappears with its container or at the next reboot'],
])

/** A process may open a store for each tenant. */
let hasWarned = false

/**
 * Tests and development use such file systems on purpose. So a store counts as in production only if `NODE_ENV` says
 * so, or if it `servesNetwork`.
 */
export function warnIfEphemeral(
  directory: string,
  { readOnly, bucket, node, durability }: Omit<OpenOptions, 'shared'>,
  servesNetwork = false,
): void {
  if (hasWarned || readOnly || bucket || node || durability === DURABILITY.none) return
  let place: string | undefined
  try {
    if (servesNetwork || process.env.NODE_ENV === 'production')
      place = EPHEMERAL.get(statfsSync(directory).type)
  } catch {
    // A sandbox may deny access to either.
  }
  if (place === undefined) return
  hasWarned = true
  warn(
    'TETRALOG_EPHEMERAL',
    `The store in ${directory} is on ${place}. Keep it on a volume, or give it a bucket. A program that can rebuild it may set durability: 'none' instead.`,
  )
}
