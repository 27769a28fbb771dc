// Calls in both directions between two threads of this process.
import { type ErrorData, fromData, toData } from '../core/errors/error-data.js'

type Handlers<H> = { readonly [Name in keyof H]: (argument: never) => unknown }

type Message =
  | { readonly call: string; readonly id?: number; readonly argument: unknown }
  | { readonly answer: number; readonly result?: unknown; readonly error?: ErrorData }

export interface LinkPort {
  postMessage(message: Message): void
  on(event: 'message', listener: (message: Message) => void): unknown
}

type ArgumentOf<F> = F extends (argument: infer A) => unknown ? A : never
type ResultOf<F> = F extends (argument: never) => infer R ? Awaited<R> : never

/** One end of the connection. `Other` lists the methods of the other end. */
export class Link<Other extends Handlers<Other>> {
  /** Called when a call starts or settles, with whether any call is still waiting for its reply. */
  onWaiting: ((isWaiting: boolean) => void) | undefined
  readonly #port: LinkPort
  readonly #pending = new Map<
    number,
    { resolve(result: never): void; reject(error: unknown): void }
  >()
  #calls = 0
  #failure: Error | undefined

  constructor(port: LinkPort, own: object) {
    this.#port = port
    port.on('message', (message) => {
      if ('answer' in message) this.#settle(message)
      else if ('call' in message) void this.#answer(message, own)
    })
  }

  call<Name extends keyof Other & string>(
    call: Name,
    argument: ArgumentOf<Other[Name]>,
  ): Promise<ResultOf<Other[Name]>> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) throw this.#failure
      const id = ++this.#calls
      this.#port.postMessage({ call, id, argument })
      this.#pending.set(id, { resolve, reject })
      this.onWaiting?.(true)
    })
  }

  /** Makes a call without waiting for a reply. */
  notify<Name extends keyof Other & string>(call: Name, argument: ArgumentOf<Other[Name]>): void {
    this.#port.postMessage({ call, argument })
  }

  /** Rejects all pending and later calls, after the other side has ended. */
  fail(error: Error): void {
    this.#failure ??= error
    for (const { reject } of this.#pending.values()) reject(this.#failure)
    this.#pending.clear()
  }

  #settle({ answer, result, error }: Extract<Message, { answer: number }>): void {
    const pending = this.#pending.get(answer)
    this.#pending.delete(answer)
    this.onWaiting?.(this.#pending.size > 0)
    if (error === undefined) pending?.resolve(result as never)
    else pending?.reject(fromData(error))
  }

  async #answer(
    { call, id, argument }: Extract<Message, { call: string }>,
    own: object,
  ): Promise<void> {
    const handler = (own as Record<string, (argument: unknown) => unknown>)[call]
    try {
      const result = await handler?.call(own, argument)
      if (id !== undefined) this.#port.postMessage({ answer: id, result })
    } catch (error) {
      if (id !== undefined) this.#port.postMessage({ answer: id, error: toData(error) })
    }
  }
}
