// The keys of a bucket's objects. Each includes the lease under which it was written, so keys of later leases sort
// last.
import { randomBytes } from '../core/loop/platform.js'

export const FOLDERS = ['manifests/', 'increments/', 'files/', 'leases/', 'probes/'] as const
export type Folder = (typeof FOLDERS)[number]

const LEASE = String.raw`\d{10}-[0-9a-f]{16}`
const NUMBER_DIGITS = 12
const PATTERNS: Readonly<Record<Folder, RegExp>> = {
  'leases/': new RegExp(`^leases/${LEASE}$`),
  'probes/': new RegExp(`^probes/${LEASE}-[12]$`),
  'manifests/': new RegExp(String.raw`^manifests/${LEASE}-\d{12}\.json$`),
  'increments/': new RegExp(String.raw`^increments/${LEASE}-\d{12}$`),
  'files/': new RegExp(
    String.raw`^files/${LEASE}-[0-9a-f]{16}/(?:[\d.]+\.(?:seg|idx|seg\.cold)|v[\da-f-]+\.values)\.zst$`,
  ),
}

export const randomId = (): string => randomBytes(8).toString('hex')
const padded = (number: number, digits: number): string => String(number).padStart(digits, '0')

/** Returns whether a key has Tetralog's format. Other objects under the prefix are never read or deleted. */
export const isKeyIn = (folder: Folder, key: unknown): key is string =>
  typeof key === 'string' && PATTERNS[folder].test(key)

/** Returns a lease id that sorts after the given one. `suffix` is a `randomId()`. */
export const leaseAfter = (lease: string | undefined, suffix: string): string =>
  `${padded(Number(lease?.slice(0, 10) ?? 0) + 1, 10)}-${suffix}`

/** Returns the id of the lease under which a key was written. */
export const leaseOf = (key: string): string => key.slice(key.indexOf('/') + 1).slice(0, 27)

export const leaseKey = (lease: string): string => `leases/${lease}`

export const manifestKey = (lease: string, number: number): string =>
  `manifests/${lease}-${padded(number, NUMBER_DIGITS)}.json`

export const incrementKey = (lease: string, number: number): string =>
  `increments/${lease}-${padded(number, NUMBER_DIGITS)}`

export const incrementNumber = (key: string): number => Number(key.slice(-NUMBER_DIGITS))

/** Returns a new, unique key for a range of one of the store's files. */
export const fileKey = (lease: string, name: string): string =>
  `files/${lease}-${randomId()}/${name.slice(name.lastIndexOf('/') + 1)}.zst`
