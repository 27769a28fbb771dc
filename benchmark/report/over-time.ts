// The table of appends over time, in Markdown.
import { formatShort, formatWhole } from '../format.js'
import type { Minute, OverTime } from '../growth/results.js'
import { describeRun, type Row, table } from './tables.js'

/** The titles of the workloads, by their keys in the results. */
const mannerTitles = {
  batches: 'batches of 1000, interval',
  'small batches': 'batches of 1000, payloads of 16 bytes, interval',
  callers: '64 callers, sync',
} as const

export function overTimeTable(result: OverTime): string {
  const rows = result.runs.map((run): Row => {
    const { manner, pace, seconds, eventsPerSecond: rate, longestMs, device, memory } = run
    const ends = (figure: keyof Minute): string =>
      [run.firstMinute, run.lastMinute].map((minute) => formatShort(minute[figure])).join(' / ')
    return [
      ...[mannerTitles[manner], formatWhole(seconds)],
      `${formatShort(rate)}${rate > 0.97 * pace ? ' (held there)' : ''}`,
      ends('eventsPerSecond'),
      ends('cpuUsPerEvent'),
      formatShort(longestMs.median),
      formatShort(longestMs.most),
      `${formatShort(device.longest)} in ${device.seconds} s`,
      formatShort(memory.peak / 1024),
    ]
  })
  const names = [
    ...['', 's', 'events/s', 'first / last minute', 'µs of the processor for each'],
    ...['longest append of a second, median, ms', 'of all, ms', 'the device alone, ms'],
    'anonymous MiB, peak',
  ]
  return [describeRun(result), table(names, rows)].join('\n\n')
}
