// The plots of benchmark/README.md and benchmark/results/README.md, by the names of their files.
import { formatCompact } from '../format.js'
import type { Growth } from '../growth/results.js'
import { type GrowthPoint, shapes } from '../growth/sizes.js'
import { type Axis, drawPlot, type Point, type Series } from './plot.js'

/** The SVG text of each plot, by file name. */
export type Drawings = ReadonlyMap<string, string>
type Pick = (point: GrowthPoint) => number | undefined
type Curves = Readonly<Record<string, Pick>>

const events: Axis = { label: 'events in the store', scale: 'log', write: formatCompact }
const kiBInMiB = 1024

const growthCurves: Readonly<Record<string, readonly [title: string, y: Axis, curves: Curves]>> = {
  append: [
    'Appends, batches of 1000, synced at intervals',
    linear('events/s'),
    { append: ({ append }) => append.appendedPerSecond },
  ],
  open: [
    'Opening',
    linear('ms'),
    { warm: ({ opening }) => opening.warmMs, cold: ({ opening }) => opening.coldMs },
  ],
  reads: [
    'Reads of one entity',
    logarithmic('reads/s'),
    {
      latest: ({ reads }) => reads.latestPerSecond,
      'last 50 of a stream': ({ reads }) => reads.streamsPerSecond,
    },
  ],
  queries: [
    'Queries of a fact and a scope',
    logarithmic('queries/s'),
    {
      'first 100 events': ({ reads }) => reads.queriesPerSecond,
      count: ({ reads }) => reads.countsPerSecond,
    },
  ],
  memory: [
    'Anonymous memory of the process, peak',
    linear('MiB'),
    {
      opened: ({ opening }) => opening.memory / kiBInMiB,
      appending: ({ append }) => append.memory.peak / kiBInMiB,
      'their generator alone': ({ making }) => making.memory.peak / kiBInMiB,
      scan: ({ scan }) => scan.memory.peak / kiBInMiB,
      query: ({ everything }) => everything.memory.peak / kiBInMiB,
    },
  ],
  disk: [
    'Disk',
    linear('bytes/event'),
    {
      'all files': ({ bytesPerEvent }) => bytesPerEvent,
      'without the log': ({ indexBytesPerEvent }) => indexBytesPerEvent,
    },
  ],
}

export function growthPlots({ points }: Growth): Drawings {
  const drawings = Object.entries(growthCurves).map(([name, [title, y, curves]]) => {
    const series = Object.entries(curves).flatMap(([curve, pick], colour) => {
      return shapes.map((shape, index): Series => {
        const label = `${curve}, ${shape}`
        return { name: label, points: along(points, shape, pick), colour, isDashed: index > 0 }
      })
    })
    const plot = { title, x: events, y, series, hasMarks: true }
    return [`growth-${name}.svg`, drawPlot(plot)] as const
  })
  return new Map(drawings)
}

function along(points: readonly GrowthPoint[], shape: string, pick: Pick): Point[] {
  return points.flatMap((point): Point[] => {
    const value = pick(point)
    return point.shape !== shape || value === undefined ? [] : [[point.events, value]]
  })
}

function linear(label: string): Axis {
  return { label, scale: 'linear', write: formatCompact }
}

function logarithmic(label: string): Axis {
  return { label, scale: 'log', write: formatCompact }
}
