// A process that runs program.ts, seen from outside.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import type { Orders, Outcome } from './program.js'

export const root = dirname(createRequire(import.meta.url).resolve('tetralog/package.json'))
const ORDER_MS = 90_000

type Answer = { readonly value?: unknown; readonly error?: string }

export class Member {
  readonly #child = fork(join(root, 'dist/__test__/cluster/real/program.js'), {
    execArgv: ['--no-warnings'],
    serialization: 'advanced',
  })
  readonly #ended = once(this.#child, 'exit')
  readonly #waiting = new Map<number, (answer: Answer) => void>()
  #orders = 0
  #isKilled = false

  constructor(hear: (outcome: Outcome) => void) {
    this.#child.on('message', (message: Answer & { id: number; outcome?: Outcome }) => {
      if (message.outcome) hear(message.outcome)
      else this.#waiting.get(message.id)?.(message)
    })
    void this.#ended.then(([code, signal]) => {
      const message = `A process has ended with ${signal ?? code}.`
      if (!this.#isKilled) hear({ call: '', at: Date.now(), is: 'unexpected', message })
      for (const answer of this.#waiting.values()) answer({ error: message })
    })
  }

  order<Name extends keyof Orders>(name: Name, ...given: Parameters<Orders[Name]>) {
    type Value = Awaited<ReturnType<Orders[Name]>>
    return new Promise<Value>((resolve, reject) => {
      const id = this.#orders++
      const answer = ({ value, error }: Answer) => {
        clearTimeout(timer)
        this.#waiting.delete(id)
        if (error === undefined) resolve(value as Value)
        else reject(new Error(error))
      }
      const timer = setTimeout(answer, ORDER_MS, { error: `${name}: no answer` })
      this.#waiting.set(id, answer)
      this.#child.send([id, name, ...given], (error) => error && answer({ error: error.message }))
    })
  }

  freeze(): void {
    this.#child.kill('SIGSTOP')
  }

  thaw(): void {
    this.#child.kill('SIGCONT')
  }

  async kill(): Promise<void> {
    this.#isKilled = true
    this.#child.kill('SIGKILL')
    await this.#ended
  }
}
