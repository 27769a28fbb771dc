// Runs two programs, of which one at a time works. Each prints `turn` before a round and waits for a line, and prints `value`
// with JSON after it.
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { median } from '../measurement.js'
import { TURNS, type Value } from './turns.js'

export interface Row extends Omit<Value, 'value'> {
  /** The medians of this build and of the other one. */
  readonly now: number
  readonly before: number
  /** How many times as good this build was in each round. */
  readonly ratios: readonly number[]
}

class Side {
  readonly values: Value[] = []
  hasEnded = false
  readonly #command: readonly string[]
  #running: ReturnType<typeof start> | undefined

  constructor(command: readonly string[]) {
    this.#command = command
  }

  /** Lets the program work until it asks for its next turn, or ends. */
  async step(): Promise<void> {
    if (this.#running === undefined) this.#running = start(this.#command)
    else this.#running.child.stdin.write('\n')
    const { lines, ended } = this.#running
    for (let line = await lines.next(); line.done !== true; line = await lines.next()) {
      if (line.value === 'turn') return
      if (line.value.startsWith('value ')) this.values.push(JSON.parse(line.value.slice(6)))
    }
    this.hasEnded = true
    const [code] = await ended
    if (code !== 0) throw new Error(`${this.#command.join(' ')} has failed.`)
  }

  stop(): void {
    this.#running?.child.kill()
  }
}

function start([program = '', ...words]: readonly string[]) {
  const env = { ...process.env, [TURNS]: '1' }
  const child = spawn(program, words, { env, stdio: ['pipe', 'pipe', 'inherit'] })
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]()
  return { child, lines, ended: once(child, 'exit') }
}

/** Gives a row for each contender that both programs have. They are started `runs` times, and all rounds count. */
export async function runPair(
  now: readonly string[],
  before: readonly string[],
  runs: number,
): Promise<Row[]> {
  const [own, other]: [Value[], Value[]] = [[], []]
  for (let run = 0; run < runs; run++) {
    const sides = await runOnce(now, before)
    own.push(...sides[0].values)
    other.push(...sides[1].values)
  }
  return rowsOf(own, other)
}

async function runOnce(now: readonly string[], before: readonly string[]) {
  const sides = [new Side(now), new Side(before)] as const
  try {
    while (sides.some(({ hasEnded }) => !hasEnded)) {
      // By chance, because any fixed order would give some contender the same one in every round.
      const order = Math.random() < 0.5 ? sides : sides.toReversed()
      for (const side of order) if (!side.hasEnded) await side.step()
    }
  } finally {
    for (const side of sides) side.stop()
  }
  return sides
}

export function rowsOf(now: readonly Value[], before: readonly Value[]): Row[] {
  const keyOf = ({ measurement, contender }: Value): string => `${measurement}\n${contender}`
  return [...new Map(now.map((one) => [keyOf(one), one]))].flatMap(
    ([key, { value: _, ...row }]) => {
      const of = (all: readonly Value[]): number[] =>
        all.filter((one) => keyOf(one) === key).map(({ value }) => value)
      const [own, other] = [of(now), of(before)]
      if (own.length !== other.length) return []
      const ratio = (value: number, nth: number): number =>
        (value / (other[nth] as number)) ** (row.unit.endsWith('/s') ? 1 : -1)
      return { ...row, now: median(own), before: median(other), ratios: own.map(ratio) }
    },
  )
}
