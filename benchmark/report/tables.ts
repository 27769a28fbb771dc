// The tables of benchmark/results/README.md and benchmark/README.md, in Markdown.
import type { Comparison, StoredResult } from '../compare/results.js'
import { formatShort, formatValue, formatWhole } from '../format.js'
import type { EntitiesResult, Growth } from '../growth/results.js'
import type { Header } from '../machine.js'
import { best } from '../measurement.js'
import { mostMs, name as nameOfHold } from '../measurements/hold.js'
import type { Measured } from '../program.js'
import { bestRival, boldIfBetter, type Figure, verdict } from './verdict.js'

export type Row = readonly string[]

/** The table that compares Tetralog with the best of the other stores, and shows the raw file as the limit. */
export function comparisonTable(comparison: Comparison): string {
  const rows = byMeasurement(comparison).flatMap(([measurement, results]): Row[] => {
    const raw = best(results, 'raw')
    const peer = bestRival(results)
    if (raw === undefined && peer === undefined) return []
    return rowsOfTetralog(measurement, results, peer, (ours) => [
      raw === undefined ? '' : formatValue(raw.median, raw.unit),
      ...comparisonCells(ours, peer),
    ])
  })
  const names = ['', '', 'Tetralog', 'raw file', 'best other store', 'its result', 'Tetralog is']
  return [setup(comparison), table(names, rows)].join('\n\n')
}

/** The table of the measurements that have no other store. */
export function aloneTable(comparison: Comparison): string {
  const rows = byMeasurement(comparison).flatMap(([measurement, results]): Row[] => {
    const isAlone = results.every(({ kind }) => kind === 'tetralog' || kind === 'control')
    if (!isAlone || measurement === nameOfHold) return []
    const control = results.find(({ kind }) => kind === 'control')
    const beside = control && `${formatValue(control.median, control.unit)} (${control.contender})`
    return rowsOfTetralog(measurement, results, undefined, () => [beside ?? ''])
  })
  return table(['', '', 'Tetralog', 'beside'], rows)
}

/**
 * The table of one suite, with each way of using Tetralog beside another store, a control or a plain copy. The control
 * named `repeated` shows no figures, because the comparison's table has them.
 */
export function suiteTable(suite: Measured, repeated?: string): string {
  const rows = byMeasurement(suite).flatMap(([measurement, results]): Row[] => {
    const other = bestRival(results) ?? best(results, 'control') ?? best(results, 'raw')
    return rowsOfTetralog(measurement, results, other, (ours) => {
      const cells = comparisonCells(ours, other)
      return other?.contender === repeated ? cells.with(1, '') : cells
    })
  })
  const names = ['', '', 'Tetralog', 'compared with', 'its result', 'Tetralog is']
  return [describeRun(suite), table(names, rows)].join('\n\n')
}

/** Formats a result with its unit, in bold if it beats `rival`. */
export function cellOf(result: Figure, rival?: Figure): string {
  const { median, unit } = result
  const name = unit === 'requests' && median === 1 ? 'request' : unit
  return boldIfBetter(`${formatValue(median, unit)} ${name}`, result, rival)
}

/** Returns the rival's name, its result and the verdict, or empty cells if there is no rival. */
function comparisonCells(ours: StoredResult, rival: StoredResult | undefined): Row {
  if (rival === undefined) return ['', '', '']
  return [rival.contender, cellOf(rival, ours), verdict(ours, rival)]
}

export function byMeasurement({ results }: Measured): [string, StoredResult[]][] {
  const names = [...new Set(results.map(({ measurement }) => measurement))]
  return names.map((name) => [name, results.filter(({ measurement }) => measurement === name)])
}

/** Makes a row for each way of using Tetralog. Only the first row has the measurement's name. */
function rowsOfTetralog(
  measurement: string,
  results: readonly StoredResult[],
  rival: StoredResult | undefined,
  otherCells: (result: StoredResult) => Row,
): Row[] {
  const ours = results.filter(({ kind }) => kind === 'tetralog')
  return ours.map((result, nth) => [
    nth === 0 ? measurement : '',
    result.contender,
    cellOf(result, rival),
    ...otherCells(result),
  ])
}

/** The table of the longest times for which the event loop was blocked, split by cause. */
export function holdsTable({ results }: Comparison): string {
  const holds = results.filter(({ measurement }) => measurement === nameOfHold)
  const rows = holds.map(({ contender, median, longRounds = '', unit, parts }): Row => {
    const numbers = [median, ...['own', 'collecting', 'gap'].map((name) => parts?.[name])]
    const cells = numbers.map((ms) => (ms === undefined ? '–' : formatValue(ms, unit)))
    return [contender, ...cells, longRounds]
  })
  const parts = ['work of its own', 'garbage collection', 'gap on the clock']
  return table(['ms', 'longest hold', ...parts, `rounds above ${mostMs} ms`], rows)
}

export function growthTable(growth: Growth): string {
  const rows = growth.points.map((point): Row => {
    const { events, shape, append, making, opening, reads, scan, everything } = point
    const rates = [append.appendedPerSecond, reads.latestPerSecond, reads.streamsPerSecond]
    const queries = [reads.queriesPerSecond, reads.countsPerSecond, scan.eventsPerSecond]
    const peaks = [append, making, scan, everything].map(({ memory }) => memory.peak)
    const memory = [opening.memory, ...peaks]
    return [
      ...[formatWhole(events), shape],
      ...[...rates, ...queries].map(formatShort),
      ...[opening.warmMs, opening.coldMs].map((ms) => (ms === undefined ? '–' : ms.toFixed(1))),
      memory.map((kiB) => formatShort(kiB / 1024)).join(' / '),
      ...[point.bytesPerEvent, point.indexBytesPerEvent].map((bytes) => bytes.toFixed(1)),
      point.coldEventsPerSecond === undefined ? '–' : formatShort(point.coldEventsPerSecond),
    ]
  })
  const names = [
    ...['events', 'of', 'appended/s', 'latest/s', 'last 50 of a stream/s'],
    ...['100 events of a query/s', 'counts/s', 'scan, events/s', 'open, warm, ms', 'cold, ms'],
    ...[
      'anonymous MiB: open / append / its generator alone / scan / query',
      'bytes/event',
      'of them not the log',
    ],
    'cold streams, events/s',
  ]
  const notes = [`Bare Node has ${formatShort(growth.bareMemoryKiB / 1024)} MiB.`]
  if (growth.deviceReadsPerSecond !== undefined) {
    const reads = formatWhole(growth.deviceReadsPerSecond)
    notes.push(`The device gave ${reads} random reads a second at depth 32.`)
  }
  return [`${describeRun(growth)} ${notes.join(' ')}`, table(names, rows)].join('\n\n')
}

export function entitiesTable(result: EntitiesResult): string {
  const { entities, append, ask } = result
  const [first, last] = [append.run[0], append.run.at(-1)]
  const along = (pick: (stretch: (typeof append.run)[number]) => number) =>
    [first, last].map((stretch) => (stretch ? formatShort(pick(stretch)) : '–')).join(' / ')
  const mib = (kiB: number) => `${formatShort(kiB / 1024)} MiB`
  const rows: Row[] = [
    ['appended', `${formatWhole(append.appendedPerSecond)} events/s`],
    ['the first / the last twentieth', `${along((one) => one.appendedPerSecond)} events/s`],
    ['processor time for each', `${along((one) => one.cpuUs)} µs`],
    ['memory at their ends, garbage collected', `${along((one) => one.anonymousKiB / 1024)} MiB`],
    ['highest memory while appending, garbage and all', mib(append.memory.peak)],
    ['opening', `${ask.openMs.toFixed(1)} ms`],
    ['memory after opening', mib(ask.memory.opened)],
    ['memory after the lookups', mib(ask.memory.afterLookups)],
    ['`latest` of an entity', `${formatWhole(ask.latestPerSecond)}/s`],
    ['`version` of an entity', `${formatWhole(ask.versionsPerSecond)}/s`],
    ['`version` of one that is not there', `${formatWhole(ask.absentPerSecond)}/s`],
    ['disk', `${formatShort(result.bytesPerEntity)} bytes/entity`],
    ['of it the key index', `${formatShort(result.directoryBytesPerEntity)} bytes/entity`],
  ]
  const names = ['', `${formatWhole(entities)} entities`]
  return [describeRun(result), table(names, rows)].join('\n\n')
}

function setup(comparison: Comparison): string {
  const { settings, peers, missing } = comparison
  const { events, entities, rounds } = settings
  const sizes = `${formatWhole(events)} events, ${rounds} rounds, up to ${formatWhole(entities)} entities.`
  const beside = peers.map(({ name, version, setup: how }) => `- ${name} ${version}: ${how}`)
  const notes = [...beside, ...missing.map((sentence) => `- ${sentence}`)]
  return [
    `${describeRun(comparison)} ${sizes}`,
    ...(notes.length > 0 ? [notes.join('\n')] : []),
  ].join('\n\n')
}

export function describeRun({ date, machine, versions }: Header): string {
  const where = `${machine.cpu}, ${machine.cores} cores, ${machine.memoryGiB} GiB, ${machine.fileSystem}`
  const what = `Node.js ${versions.node}, tetralog ${versions.tetralog}${versions.commit ? ` (${versions.commit})` : ''}`
  return `Measured on ${date.slice(0, 10)}: ${where}, ${machine.system}, ${what}.`
}

export function table(names: Row, rows: readonly Row[]): string {
  const write = (cells: Row) => `| ${cells.join(' | ')} |`.replaceAll('|  |', '| |')
  return [write(names), write(names.map(() => '---')), ...rows.map(write)].join('\n')
}
