// The model: processes that work on one store, end at random and are replaced. `TETRALOG_STRESS=full` is the long form, and
// `TETRALOG_SEED` repeats the choices of a run, though not its timing.

import { spawn } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { vi } from 'vitest'
import { atEnd } from '../helpers/cleanup.js'
import { SCALE, SEED } from '../helpers/seeded.js'
import { temporaryFolder } from '../helpers/stores.js'
import type { Journals, Note } from './model-check.js'
import { MAIN } from './processes.js'
import { randomOf } from './random.mjs'

export const IS_FULL = process.env.TETRALOG_STRESS === 'full'
export const TIMEOUT_MS = IS_FULL ? 900_000 : 240_000 * SCALE
const PROGRAM = fileURLToPath(new URL('model-process.mjs', import.meta.url))
const POLLING = { timeout: 120_000, interval: 20 }

export interface Member {
  readonly by: string
  readonly main: string
  readonly pid: number | undefined
  isReady: boolean
  /** Resolves when it has ended. */
  end(how: 'kill' | 'close'): Promise<void>
}

export class Model {
  readonly random: (below: number) => number
  readonly members: Member[] = []
  readonly #where: object
  readonly #journals = temporaryFolder()
  readonly #names: string[] = []
  readonly #faults: string[] = []

  constructor(where: { folder: string } | { url: string; token: string }) {
    this.random = randomOf(SEED)
    this.#where = where
  }

  add(main = MAIN): Member {
    const by = `p${this.#names.length}`
    const journal = join(this.#journals, by)
    writeFileSync(journal, '')
    this.#names.push(by)
    const given = { ...this.#where, by, main, journal, seed: this.random(2 ** 32) }
    const child = spawn(process.execPath, [PROGRAM, JSON.stringify(given)])
    let stderr = ''
    child.stdin.on('error', () => {})
    child.stderr.on('data', (text) => {
      stderr += text
    })
    child.stdout.on('data', () => {
      member.isReady = true
    })
    const ended = new Promise<void>((resolve) => {
      child.on('close', (code, signal) => {
        const isFine = stderr === '' && (code === 0 || (signal === 'SIGKILL' && child.killed))
        if (!isFine) this.#faults.push(`${by} has ended with ${code ?? signal}: ${stderr}`)
        resolve()
      })
    })
    const end: Member['end'] = async (how) => {
      if (how === 'kill') child.kill('SIGKILL')
      else child.stdin.end()
      const timer = setTimeout(() => {
        this.#faults.push(`${by} does not end`)
        child.kill('SIGKILL')
      }, POLLING.timeout)
      await ended
      clearTimeout(timer)
    }
    const member: Member = { by, main, pid: child.pid, isReady: false, end }
    atEnd(() => end('kill'))
    this.members.push(member)
    return member
  }

  /** Gives a member that works, by chance. */
  any(): Member {
    const ready = this.members.filter(({ isReady }) => isReady)
    const among = ready.length > 0 ? ready : this.members
    return among[this.random(among.length)] as Member
  }

  /** Gives the member that has handled an event last. */
  consuming(): Member | undefined {
    const last = ({ by }: Member): number =>
      this.#notesOf(by).findLast(({ is }) => is === 'handling')?.at ?? 0
    return this.members.filter(last).sort((a, b) => last(b) - last(a))[0]
  }

  /** Kills or closes a member, and starts another one of its version. */
  async replace(member: Member): Promise<void> {
    this.members.splice(this.members.indexOf(member), 1)
    await member.end(this.random(4) === 0 ? 'close' : 'kill')
    this.add(member.main)
  }

  /** Disturbs the members again and again, each time after some have got on. */
  async run(least: number, forMs: number, disturb: (round: number) => unknown): Promise<void> {
    await this.#until(() => this.members.every(({ isReady }) => isReady))
    const end = Date.now() + forMs * SCALE
    for (let round = 0; round < least || Date.now() < end; round++) {
      // Now and then the next blow comes while they recover from the last one.
      if (this.random(4) > 0) await this.#progress(this.members.length / 2)
      await sleep(this.random(300))
      await disturb(round)
    }
    await this.#progress(this.members.length)
  }

  async #progress(members: number): Promise<void> {
    const since = Number(process.hrtime.bigint() / 1_000_000n)
    const hasAppended = ({ by }: Member): boolean =>
      (this.#notesOf(by).findLast(({ is }) => is === 'appended')?.at ?? 0) > since
    await this.#until(() => this.members.filter(hasAppended).length >= members)
  }

  async #until(isSo: () => boolean): Promise<void> {
    await vi.waitUntil(() => this.#faults.length > 0 || isSo(), { ...POLLING, interval: 100 })
    if (this.#faults.length > 0) throw new Error(this.#faults.join('\n'))
  }

  #notesOf(by: string): Note[] {
    const lines = readFileSync(join(this.#journals, by), 'utf8').split('\n').slice(0, -1)
    return lines.map((line) => JSON.parse(line))
  }

  /** Closes all members at once, and gives the journals of all that have been. */
  async finish(): Promise<Journals> {
    await Promise.all(this.members.map((member) => member.end('close')))
    await this.#until(() => true)
    return new Map(this.#names.map((by) => [by, this.#notesOf(by)]))
  }
}
