// Compares two results in words. A bare ratio is hard to read, because a high rate is good and a high time is bad.
import type { StoredResult } from '../compare/results.js'
import { best, type Spread, type Unit } from '../measurement.js'

export interface Figure {
  readonly median: number
  readonly unit: Unit
  readonly spread?: Spread
}

export const TIE = 'tied'
const SPEED = { better: 'faster', worse: 'slower' }
const SIZE = { better: 'smaller', worse: 'larger' }
const COUNT = { better: 'fewer', worse: 'more' }

const WORDS: Readonly<Record<Unit, typeof SPEED>> = {
  'events/s': SPEED,
  'reads/s': SPEED,
  'commands/s': SPEED,
  'calls/s': SPEED,
  'MB/s': SPEED,
  ms: SPEED,
  µs: SPEED,
  KiB: SIZE,
  'bytes/event': SIZE,
  requests: COUNT,
}

/** Returns the higher figure divided by the lower one, rounded as it is shown. */
function factorOf({ median: a }: Figure, { median: b }: Figure): string {
  const factor = a === b ? 1 : Math.max(a, b) / Math.min(a, b)
  return factor.toFixed(factor < 9.95 ? 1 : 0)
}

const overlap = ({ spread: a }: Figure, { spread: b }: Figure): boolean =>
  a !== undefined && b !== undefined && a[0] <= b[1] && b[0] <= a[1]

const isTie = (one: Figure, other: Figure): boolean => factorOf(one, other) === '1.0'

const isAhead = (one: Figure, other: Figure): boolean =>
  one.unit.endsWith('/s') ? one.median > other.median : one.median < other.median

const beats = (one: Figure, other: Figure): boolean =>
  !isTie(one, other) && !overlap(one, other) && isAhead(one, other)

/**
 * Returns the other store or setup with the best median. Its spread reaches as far as the best rounds of them all, because a lead
 * over one is uncertain if another one comes close.
 */
export function bestRival(results: readonly StoredResult[]): StoredResult | undefined {
  const rival = best(results, 'peer')
  if (rival?.spread === undefined) return rival
  const ends = results.flatMap(({ kind, spread = [] }) => (kind === 'peer' ? spread : []))
  const [lowest, highest] = rival.spread
  const isRate = rival.unit.endsWith('/s')
  return { ...rival, spread: isRate ? [lowest, Math.max(...ends)] : [Math.min(...ends), highest] }
}

/** Describes Tetralog's result relative to another, such as `8.2 times faster`. It is uncertain if their rounds overlap. */
export function verdict(ours: Figure, theirs: Figure): string {
  const { better, worse } = WORDS[ours.unit]
  if (isTie(ours, theirs)) return TIE
  const words = `${factorOf(ours, theirs)} times ${isAhead(ours, theirs) ? better : worse}`
  return overlap(ours, theirs) ? `${words} (uncertain)` : words
}

/** Makes the text of a result bold if that result beats the other one. A tie or an uncertain lead has no winner. */
export function boldIfBetter(text: string, one: Figure, other: Figure | undefined): string {
  return other !== undefined && beats(one, other) ? `**${text}**` : text
}
