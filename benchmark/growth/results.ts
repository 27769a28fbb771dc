// The results of `npm run bench growth`.
import type { Header } from '../machine.js'
import type { Manner } from '../tasks/flat-out.js'
import type { SyncTimes } from '../tasks/paced-syncs.js'
import type { ManyEntities } from './entities.js'
import type { GrowthPoint } from './sizes.js'

export interface Growth extends Header {
  readonly bareMemoryKiB: number
  readonly deviceReadsPerSecond?: number
  readonly points: readonly GrowthPoint[]
}

export interface EntitiesResult extends Header, ManyEntities {}

export interface OverTime extends Header {
  readonly runs: readonly FlatOutRun[]
}

/** Medians over the seconds of a minute. */
export interface Minute {
  readonly eventsPerSecond: number
  readonly cpuUsPerEvent: number
}

export interface FlatOutRun {
  readonly manner: Manner
  /** The largest number of events a second, chosen so that the disk can keep up. */
  readonly pace: number
  readonly seconds: number
  readonly eventsPerSecond: number
  readonly firstMinute: Minute
  readonly lastMinute: Minute
  /** The median over the seconds of the longest append in each, and the longest of all. */
  readonly longestMs: { readonly median: number; readonly most: number }
  /** The times of the device alone, for as many bytes, written and synced in parts of the same size. */
  readonly device: SyncTimes
  readonly memory: { readonly peak: number }
}
