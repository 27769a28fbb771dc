// A row times one thing that a service does. Its first side is Tetralog, and the others do the same work.
import type { Kind, Unit } from '../measurement.js'
import type { Setting } from './setting.js'

export const PACKAGES = [
  'better-sqlite3',
  'ioredis',
  'bullmq',
  'graphile-worker',
  '@event-driven-io/emmett-postgresql',
] as const
export type PackageName = (typeof PACKAGES)[number]

/** `route` is a program's own HTTP server over PostgreSQL, and `embedding` the same over an embedded store. */
export type ServerName = 'postgres' | 'redis' | 'tetralog' | 'route' | 'embedding'
export type Need = PackageName | ServerName

/** Works for about `ms`, unless its work has a fixed size, and returns the result in the row's unit. */
export type Round = (ms: number) => Promise<number>
export type Open<Result = Round> = (setting: Setting) => Result | Promise<Result>

export interface Side<Result = Round> {
  readonly name: string
  readonly kind: Kind
  readonly needs: readonly Need[]
  readonly open: Open<Result>
  /** How many processes open it and work at once. Their results are added up. Default: 1. */
  readonly processes?: number
}

export interface Row {
  readonly name: string
  readonly unit: Unit
  readonly sides: readonly Side[]
}

export const ours = <T = Round>(open: Open<T>, ...needs: Need[]): Side<T> => ({
  name: 'Tetralog',
  kind: 'tetralog',
  needs,
  open,
})

/** What a user would pick or write instead. */
export const rival = <T = Round>(name: string, open: Open<T>, ...needs: Need[]): Side<T> => ({
  name,
  kind: 'peer',
  needs,
  open,
})

/** A side that does less, or is Tetralog used in another way. It explains a result, and does not count in the summary. */
export const control = <T = Round>(name: string, open: Open<T>, ...needs: Need[]): Side<T> => ({
  name: `(${name})`,
  kind: 'control',
  needs,
  open,
})

/** Makes a row whose sides all do the same work with what they open. */
export function rowOf<T>(
  name: string,
  unit: Unit,
  sides: readonly Side<T>[],
  work: (opened: T, setting: Setting) => Round | Promise<Round>,
): Row {
  const timed = sides.map((side) => ({
    ...side,
    open: async (setting: Setting) => work(await side.open(setting), setting),
  }))
  return { name, unit, sides: timed }
}

export const callersOf = (count: number): string => (count === 1 ? '1 caller' : `${count} callers`)
