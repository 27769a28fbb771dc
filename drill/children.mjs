// @ts-check
// Starts the other processes that checks need, and reads what they print.
import { spawn } from 'node:child_process'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'

const program = fileURLToPath(new URL('roles.mjs', import.meta.url))

/** @type {Child[]} */
const children = []

export class Child {
  /** All that it has printed. */
  output = ''
  #hasEnded = false
  #process

  /**
   * @param {'writer' | 'follower' | 'eventReader' | 'metaReader'} role
   * @param {string} path Of the store.
   */
  constructor(role, path) {
    this.#process = spawn(process.execPath, [program, role, path])
    for (const stream of [this.#process.stdout, this.#process.stderr]) {
      stream.setEncoding('utf8').on('data', (text) => {
        this.output += text
      })
    }
    for (const source of [this.#process, this.#process.stdin]) {
      source.on('error', (/** @type {Error} */ error) => {
        this.output += `${error}\n`
      })
    }
    /** @type {Promise<number | null>} Resolves with the exit code. */
    this.ended = new Promise((resolve) => {
      this.#process.on('close', (code) => {
        this.#hasEnded = true
        resolve(code)
      })
    })
    children.push(this)
  }

  /**
   * Waits for a line that begins with a word, and gives the rest of it.
   *
   * @param {string} word
   */
  async said(word) {
    for (;;) {
      const [rest] = this.lines(word)
      if (rest !== undefined) return rest
      if (this.#hasEnded) throw new Error(`It ended without "${word}": ${this.output.slice(-1000)}`)
      await sleep(10)
    }
  }

  /**
   * Gives the rest of each whole line that begins with a word.
   *
   * @param {string} word
   */
  lines(word) {
    const lines = this.output.split('\n').slice(0, -1)
    const found = lines.filter((line) => `${line} `.startsWith(`${word} `))
    return found.map((line) => line.slice(word.length + 1))
  }

  /** Lets a reader do its second half. */
  goOn() {
    this.#process.stdin.end('\n')
  }

  async kill() {
    this.#process.kill('SIGKILL')
    await this.ended
  }
}

export async function endChildren() {
  await Promise.all(children.splice(0).map((child) => child.kill()))
}
