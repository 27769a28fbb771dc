// Reports a store whose only copy disappears with its container or at the next reboot.

import { statfsSync } from 'node:fs'
import process from 'node:process'
import { DURABILITY } from '../core/addon/layouts.js'
import type { Conditions } from '../core/health/conditions.js'
import type { OpenOptions } from './options.js'

/** The file systems by their magic numbers in Linux. */
const EPHEMERAL = new Map([
  [0x794c7630, 'overlayfs, and disappears with its container'],
  [0x01021994, 'tmpfs, and disappears with its container or at the next reboot'],
])

/**
 * Tests and development use such file systems on purpose. So they are reported only in production: if `NODE_ENV`
 * says so, or if the store `servesNetwork`.
 */
export function reportIfEphemeral(
  conditions: Conditions,
  directory: string,
  { readOnly, bucket, node, durability }: Omit<OpenOptions, 'shared'>,
  servesNetwork = false,
): void {
  if (readOnly || bucket || node || durability === DURABILITY.none) return
  let place: string | undefined
  try {
    if (servesNetwork || process.env.NODE_ENV === 'production')
      place = EPHEMERAL.get(statfsSync(directory).type)
  } catch {
    // A sandbox may deny access to either.
  }
  if (place === undefined) return
  const message = `The store in ${directory} is on ${place}. Keep it on a volume, or give it a bucket. A program that can rebuild it may set durability: 'none' instead.`
  conditions.raise('ephemeral', { code: 'EPHEMERAL', message })
}
