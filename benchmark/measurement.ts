// Measurements. Every contender takes its turn in each round, so that all are compared side by side. The result is the
// median of the rounds.
import { takesTurns, tell, turn } from './beside/turns.js'

export interface Settings {
  readonly events: number
  readonly rounds: number
  /** The folder for the stores of the measurements. It is empty at the beginning. */
  readonly folder: string
}

export type Unit =
  | 'events/s'
  | 'reads/s'
  | 'commands/s'
  | 'calls/s'
  | 'MB/s'
  | 'ms'
  | 'µs'
  | 'KiB'
  | 'bytes/event'
  | 'requests'
export type Kind = 'raw' | 'tetralog' | 'peer' | 'control'

export interface Contender {
  readonly name: string
  readonly kind: Kind
  /** Runs one round, and gives the result in the measurement's unit. */
  round(): Promise<Taken> | Taken
}

/** A number, or one with others that explain it, by their names and in the same unit. */
export type Taken = number | Explained
interface Explained {
  readonly value: number
  readonly parts: Parts
}
export type Parts = Readonly<Record<string, number>>

export interface Measurement {
  readonly name: string
  readonly unit: Unit
  /** The work of one round, in words. */
  readonly size: string
  readonly contenders: readonly Contender[]
  /** Number of rounds, if it differs from that of other measurements. */
  readonly rounds?: number
  /**
   * Whether each round runs once before it counts. The system drops memory that was not touched for seconds, and V8
   * discards code when it collects garbage. The first contender would pay for both.
   */
  readonly isWarmedUp?: boolean
  /** Whether no collection is forced before a round. After one, V8 starts with a low limit and collects several times more. */
  readonly keepsGarbage?: boolean
}

export interface Result {
  readonly measurement: string
  readonly contender: string
  readonly kind: Kind
  readonly unit: Unit
  readonly size: string
  readonly median: number
  readonly rounds: readonly number[]
  readonly ratioToRaw?: number
  readonly ratioToBestPeer?: number
  /** The medians of the numbers that explain it. */
  readonly parts?: Parts
}

export async function take(measurement: Measurement, usual: number): Promise<Result[]> {
  const { name, unit, size, rounds = usual, isWarmedUp = false } = measurement
  // Beside another build, only Tetralog is compared.
  const contenders = measurement.contenders.filter(({ kind }) => !takesTurns || kind === 'tetralog')
  const taken = contenders.map((): Taken[] => [])
  for (let round = 0; round < rounds; round += 1) {
    for (const [index, contender] of contenders.entries()) {
      await turn()
      if (!measurement.keepsGarbage) collectGarbage()
      if (isWarmedUp) await contender.round()
      const one = await contender.round()
      taken[index]?.push(one)
      const value = typeof one === 'number' ? one : one.value
      tell({ measurement: name, contender: contender.name, unit, value })
    }
  }
  const results = contenders.map((contender, index) => {
    const who = { measurement: name, contender: contender.name, kind: contender.kind }
    return { ...who, unit, size, ...summary(taken[index] ?? []) }
  })
  return results.map((result) => ({ ...result, ...ratios(result, results) }))
}

function summary(taken: readonly Taken[]): Pick<Result, 'median' | 'rounds' | 'parts'> {
  const rounds = taken.map((one) => (typeof one === 'number' ? one : one.value))
  const explained = taken.filter((one) => typeof one !== 'number')
  const names = Object.keys(explained[0]?.parts ?? {})
  const parts = names.map((name) => [name, median(explained.map(({ parts }) => parts[name] ?? 0))])
  return {
    median: median(rounds),
    rounds,
    ...(names.length > 0 && { parts: Object.fromEntries(parts) }),
  }
}

/** Gives the number of items a second that the work handles. */
export async function rate(count: number, work: () => Promise<void> | void): Promise<number> {
  return (count / (await milliseconds(work))) * 1000
}

export async function milliseconds(work: () => Promise<unknown> | unknown): Promise<number> {
  const started = performance.now()
  await work()
  return performance.now() - started
}

export function median(numbers: readonly number[]): number {
  const sorted = [...numbers].sort((a, b) => a - b)
  const middle = sorted.length >> 1
  const upper = sorted[middle] ?? Number.NaN
  return sorted.length % 2 === 1 ? upper : (upper + (sorted[middle - 1] ?? Number.NaN)) / 2
}

export type Spread = readonly [lowest: number, highest: number]

/** The range of the rounds. It would widen with their number, so beyond five, a fifth of them is left out at each end. */
export function spreadOf(rounds: readonly number[]): Spread {
  const outliers = Math.floor((rounds.length - 1) / 5)
  const sorted = rounds.toSorted((a, b) => a - b)
  return [sorted[outliers] ?? Number.NaN, sorted.at(-1 - outliers) ?? Number.NaN]
}

/** The best median of a kind: the highest rate, or the lowest time or size. */
export function best<R extends Omit<Result, 'rounds'>>(
  results: readonly R[],
  kind: Kind,
): R | undefined {
  const ordered = results
    .filter((result) => result.kind === kind)
    .sort((a, b) => (a.unit.endsWith('/s') ? b.median - a.median : a.median - b.median))
  return ordered[0]
}

function ratios(
  result: Result,
  all: readonly Result[],
): Pick<Result, 'ratioToRaw' | 'ratioToBestPeer'> {
  if (result.kind !== 'tetralog') return {}
  const raw = best(all, 'raw')
  const peer = best(all, 'peer')
  return {
    ...(raw && { ratioToRaw: result.median / raw.median }),
    ...(peer && { ratioToBestPeer: result.median / peer.median }),
  }
}

/** Collects garbage, so that nobody pays for what others have left, if Node.js was started with --expose-gc. */
export function collectGarbage(): void {
  const collect: unknown = Reflect.get(globalThis, 'gc')
  if (typeof collect === 'function') collect()
}
