// Appends for some minutes, in several ways, and measures the device alone with as many bytes.

import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { formatWhole } from '../format.js'
import { median } from '../measurement.js'
import { type Manner, type Second, ways } from '../tasks/flat-out.js'
import { runTask } from '../tasks/run.js'
import type { FlatOutRun, Minute } from './results.js'

const mostDeviceSeconds = 60

export interface Bounds {
  readonly seconds: number
  readonly mostBytes: number
}

export async function runOverTime(
  folder: string,
  manner: Manner,
  { seconds, mostBytes }: Bounds,
): Promise<FlatOutRun> {
  const { eventBytes, bytesPerSync } = ways[manner]
  const pace = Math.floor(mostBytes / eventBytes / seconds)
  console.log(`\n${seconds} s of appends, ${manner}, at most ${formatWhole(pace)} a second`)
  const path = join(folder, 'over-time')
  const { samples, memory } = await runTask('flatOut', { path, manner, seconds, pace })
  rmSync(path, { recursive: true })
  const events = samples.reduce((sum, second) => sum + second.events, 0)
  const longest = samples.map(({ longestMs }) => longestMs)
  const most = Math.max(...longest)
  console.log(
    `  ${formatWhole(events)} events in ${samples.length} s, longest append ${most.toFixed(1)} ms`,
  )
  const device = await runTask('pacedSyncs', {
    file: join(folder, 'device'),
    seconds: Math.min(seconds, mostDeviceSeconds),
    bytesPerSecond: (events / samples.length) * eventBytes,
    bytesPerSync,
  })
  console.log(`  the device alone: longest write and sync ${device.longest.toFixed(1)} ms`)
  return {
    manner,
    pace,
    seconds: samples.length,
    eventsPerSecond: events / samples.length,
    firstMinute: minuteOf(samples.slice(0, 60)),
    lastMinute: minuteOf(samples.slice(-60)),
    longestMs: { median: median(longest), most },
    device,
    memory,
  }
}

function minuteOf(samples: readonly Second[]): Minute {
  return {
    eventsPerSecond: median(samples.map(({ events }) => events)),
    cpuUsPerEvent: median(samples.map(({ events, cpuMs }) => (1000 * cpuMs) / Math.max(events, 1))),
  }
}
