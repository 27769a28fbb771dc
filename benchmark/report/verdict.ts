// Compares two results in words. A bare ratio is hard to read, because a high rate is good and a high time is bad.
import type { Unit } from '../measurement.js'

export interface Figure {
  readonly median: number
  readonly unit: Unit
}

const SPEED = { better: 'faster', worse: 'slower', equal: 'about as fast' }
const SIZE = { better: 'smaller', worse: 'larger', equal: 'about as large' }
const COUNT = { better: 'fewer', worse: 'more', equal: 'about as many' }

const WORDS: Readonly<Record<Unit, typeof SPEED>> = {
  'events/s': SPEED,
  'reads/s': SPEED,
  'commands/s': SPEED,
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

const isTie = (one: Figure, other: Figure): boolean => factorOf(one, other) === '1.0'

function beats(one: Figure, other: Figure): boolean {
  if (isTie(one, other)) return false
  return one.unit.endsWith('/s') ? one.median > other.median : one.median < other.median
}

/** Describes Tetralog's result relative to another, such as `8.2 times faster` or `1.9 times smaller`. */
export function verdict(ours: Figure, theirs: Figure): string {
  const { better, worse, equal } = WORDS[ours.unit]
  if (isTie(ours, theirs)) return equal
  return `${factorOf(ours, theirs)} times ${beats(ours, theirs) ? better : worse}`
}

/** Makes the text of a result bold if that result beats the other one. A tie has no winner. */
export function boldIfBetter(text: string, one: Figure, other: Figure | undefined): string {
  return other !== undefined && beats(one, other) ? `**${text}**` : text
}
