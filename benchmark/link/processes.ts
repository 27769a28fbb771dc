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

export class Member extends Other {
  readonly #child: ChildProcess

  constructor() {
    const child = fork(inProject('dist/benchmark/link/member.js'))
    super(child)
    this.#child = child
  }

  /** Gives one order, and waits until it is done. */
  order<Name extends keyof Orders>(name: Name, ...given: Parameters<Orders[Name]>) {
    this.#child.send([name, ...given])
    return this.unlessEnded<Awaited<ReturnType<Orders[Name]>>>(once(this.#child, 'message'))
  }
}

/** The command `tetralog serve`. */
export class Server extends Other {
  readonly url: Promise<string>

  constructor(path: string) {
    const words = ['serve', path, '--create', '--host', '127.0.0.1', '--port', '0']
    const child = spawn(process.execPath, [inProject('dist/src/cli/main.js'), ...words], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    super(child)
    const line = this.unlessEnded<string>(once(createInterface(child.stdout), 'line'))
    this.url = line.then((text) => JSON.parse(text).url)
  }
}
