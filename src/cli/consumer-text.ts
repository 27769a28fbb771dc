// Describes a consumer's filter, timers and workers as text for `tetralog consumers`.

import { printable } from '../core/errors/printable.js'
import { stringifyJson } from '../core/loop/platform.js'
import type { ConsumerInfo, Due, Filter, WorkerInfo } from '../types/index.js'
import { counted, grouped } from './terminal.js'
import { pad, wrap } from './text.js'

const UNITS = [
  ['day', 86_400_000],
  ['hour', 3_600_000],
  ['minute', 60_000],
  ['second', 1000],
] as const
const LABEL_WIDTH = 10
const MIN_TEXT_WIDTH = 20

/** Converts clock bounds to hexadecimal, as the HTTP API does. */
export function hexFilters(filters: readonly Filter[]): object[] {
  return filters.map((filter) => {
    if (filter.clock === undefined) return filter
    const bounds = Object.entries(filter.clock).map(([bound, bytes]) => [
      bound,
      Buffer.from(bytes as Uint8Array).toString('hex'),
    ])
    return { ...filter, clock: Object.fromEntries(bounds) }
  })
}

/** Returns a rounded distance from now, such as `in 14d` or `5m ago`. */
export function timeUntil(time: Date): string {
  const ms = time.getTime() - Date.now()
  const [unit, size] = UNITS.find(([, size]) => Math.abs(ms) >= 2 * size) ?? UNITS[3]
  const distance = `${Math.round(Math.abs(ms) / size)}${unit[0]}`
  return ms < 0 ? `${distance} ago` : `in ${distance}`
}

export function workerCount(workers: readonly WorkerInfo[]): string {
  const failing = workers.filter((worker) => worker.failing).length
  if (failing > 0) return `${workers.length}, ${failing} failing`
  return workers.length > 0 ? String(workers.length) : ''
}

/** Returns the exact rule, such as `3 days before payload.endsAt`. */
function dueText({ at = 'occurredAt', afterMs = 0 }: Due): string {
  const path = typeof at === 'string' ? at : stringifyJson(at)
  if (afterMs === 0) return `at ${path}`
  const [unit, size] = UNITS.find(([, size]) => afterMs % size === 0) ?? ['millisecond', 1]
  const offset = counted(Math.abs(afterMs) / size, unit, `${unit}s`)
  return `${offset} ${afterMs < 0 ? 'before' : 'after'} ${path}`
}

function filterTexts(filters: readonly Filter[]): string[] {
  if (filters.length === 0) return ['no events']
  if (filters.some((filter) => Object.keys(filter).length === 0)) return ['all events']
  return hexFilters(filters).map((filter, nth) => `${nth > 0 ? 'or ' : ''}${stringifyJson(filter)}`)
}

function timersText({ scheduled, nextDueAt }: ConsumerInfo): string {
  if (nextDueAt === undefined) return 'none scheduled'
  const next = `${nextDueAt.toISOString()} (${timeUntil(nextDueAt)})`
  return `${grouped(scheduled)} scheduled, next due ${next}`
}

function workerTexts({ workers, pull }: ConsumerInfo, isLive: boolean): string[] {
  // Only a consumer with `pull` can have workers.
  if (!isLive) return pull ? ['unknown: pass the URL of a server that writes the store'] : []
  return workers.map(({ host, pid, failing }) => `${host}, pid ${pid}${failing ? ', failing' : ''}`)
}

/** Returns labelled lines. Long ones are wrapped, because a truncated filter would mislead. */
export function detailsOf(consumer: ConsumerInfo, isLive: boolean, width: number): string[] {
  const { name, filters, due, running, pausedAt, problem, missed, lossMark } = consumer
  const loss = lossMark === undefined ? 'acknowledged' : `loss mark ${lossMark}`
  const details: [label: string, texts: string[]][] = [
    ['consumer', [name]],
    ['filter', filterTexts(filters)],
    ['due', due ? [dueText(due)] : []],
    ['timers', due ? [timersText(consumer)] : []],
    ['running', isLive ? [running ? 'yes' : 'no'] : []],
    ['paused', pausedAt ? [`since ${pausedAt.toISOString()} (${timeUntil(pausedAt)})`] : []],
    ['missed', missed > 0 ? [`${missed}, ${loss}`] : []],
    ['problem', problem ? [problem] : []],
    ['workers', workerTexts(consumer, isLive)],
  ]
  return details.flatMap(([label, texts]) =>
    texts
      .flatMap((text) => wrap(printable(text), Math.max(width - LABEL_WIDTH, MIN_TEXT_WIDTH)))
      .map((line, nth) => pad(nth === 0 ? label : '', LABEL_WIDTH) + line),
  )
}
