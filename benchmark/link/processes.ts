// The other processes of a measurement: servers, and members that share a directory.
import { type ChildProcess, fork, spawn } from 'node:child_process'
import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { inProject } from '../options.js'
import type { Orders } from './member.js'

abstract class Other implements AsyncDisposable {
  readonly #child: ChildProcess
  readonly #ended: Promise<unknown>

  constructor(child: ChildProcess) {
    this.#child = child
    this.#ended = once(child, 'exit')
  }

  get pid(): number | undefined {
    return this.#child.pid
  }

  protected async unlessEnded<T>(answer: Promise<T[]>): Promise<T> {
    const given = await Promise.race([answer, this.#ended.then(() => undefined)])
    if (given === undefined) throw new Error('A process of the benchmark has ended too early.')
    return given[0] as T
  }

  async kill(): Promise<void> {
    this.#child.kill('SIGKILL')
    await this.#ended
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.kill()
  }
}

type Order = (...given: never[]) => unknown

/** Does, in a member's process, what the benchmark orders. */
export function obey(orders: Record<string, Order>): void {
  process.on('disconnect', () => process.exit())
  process.on('message', async ([name, ...given]: [string, ...unknown[]]) => {
    process.send?.((await Reflect.apply(orders[name] as Order, undefined, given)) ?? null)
  })
}

export class Member<All extends Record<string, Order> = Orders> extends Other {
  readonly #child: ChildProcess

  constructor(program = 'link/member.js') {
    const child = fork(inProject(`dist/benchmark/${program}`))
    super(child)
    this.#child = child
  }

  /** Gives one order, and waits until it is done. */
  order<Name extends keyof All>(name: Name, ...given: Parameters<All[Name]>) {
    // If the process has ended, the error comes from `unlessEnded()`.
    this.#child.send([name, ...given], () => {})
    return this.unlessEnded<Awaited<ReturnType<All[Name]>>>(once(this.#child, 'message'))
  }
}

/** The command `tetralog serve`. */
export class Server extends Other {
  readonly url: Promise<string>

  constructor(path: string, ...flags: string[]) {
    const access = flags.includes('--tokens') ? flags : ['--anonymous', ...flags]
    const words = ['serve', path, '--create', '--host', '127.0.0.1', '--port', '0', ...access]
    const child = spawn(process.execPath, [inProject('dist/src/cli/main.js'), ...words], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    super(child)
    const line = this.unlessEnded<string>(once(createInterface(child.stdout), 'line'))
    this.url = line.then((text) => JSON.parse(text).url)
  }
}
