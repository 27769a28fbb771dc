// The side of a benchmark that takes turns with the same one in another process. They talk in lines: see pair.ts.
import { createInterface } from 'node:readline'

/** One round of one contender. */
export interface Value {
  readonly measurement: string
  readonly contender: string
  readonly unit: string
  readonly value: number
}

export const TURNS = 'TETRALOG_TURNS'
export const takesTurns = process.env[TURNS] !== undefined

/** Resolves when the other process has paused. */
export async function turn(): Promise<void> {
  if (!takesTurns) return
  const lines = createInterface({ input: process.stdin })
  console.log('turn')
  await new Promise((resolve) => lines.once('line', resolve))
  lines.close()
}

export function tell(value: Value): void {
  if (takesTurns) console.log(`value ${JSON.stringify(value)}`)
}
