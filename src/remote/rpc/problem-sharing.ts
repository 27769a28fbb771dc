// Exchanges conditions over a connection. A client tells the writer of its own, which count for as long as that connection
// lasts. In return it hears of all others, for its log. Nothing is sent while nothing changes.

import { isRecord } from '../../core/errors/describe.js'
import { type Condition, type Conditions, MAX_CONDITIONS } from '../../core/health/conditions.js'
import { stringifyJson } from '../../core/loop/platform.js'
import type { RpcClient } from './client.js'

const MAX_TEXT = 2000

/** Returns a function that sends a list, unless it has just sent an equal one. */
function sender(send: (conditions: readonly Condition[]) => void) {
  let last: string | undefined
  return (conditions: readonly Condition[]): void => {
    const text = stringifyJson(conditions)
    if (text !== last) send(conditions)
    last = text
  }
}

/** The client's side. It stays silent until it has a condition, or the returned function is called. */
export function shareConditions(rpc: RpcClient, conditions: Conditions): () => void {
  let peer: RpcClient['peer'] | undefined
  let send: ReturnType<typeof sender>
  const share = (): void => {
    if (!rpc.isConnected) return
    if (peer !== rpc.peer) send = sender((list) => rpc.sendConditions(list))
    if (peer !== rpc.peer && peer !== undefined) conditions.noteNewWriter()
    peer = rpc.peer
    // By the time that the writer could learn of this one, it has ended.
    send(conditions.list().filter(({ code }) => code !== 'WRITER_UNREACHABLE'))
  }
  rpc.onConditions = (heard) => conditions.hear(heard)
  rpc.watch(() => peer !== undefined && peer !== rpc.peer && share())
  conditions.watch(share)
  return share
}

/** The server's side of one connection. */
export class ClientConditions {
  readonly #conditions: Conditions
  readonly #unwatch: () => void
  #ofClient: Condition[] = []
  #onChange: (() => void) | undefined
  /** Set only while the client has conditions, so that healthy clients cost the others nothing. */
  #exclude: (() => void) | undefined

  constructor(conditions: Conditions, send: (conditions: readonly Condition[]) => void) {
    const sendChanged = sender(send)
    const announce = (): void => sendChanged(conditions.known().filter(({ isDue }) => isDue))
    this.#conditions = conditions
    this.#unwatch = conditions.watch(announce)
    announce()
  }

  /** A client can send anything, so only a bounded number of bounded texts is kept. */
  receive(given: unknown): void {
    const records = Array.isArray(given) ? given.slice(0, MAX_CONDITIONS).filter(isRecord) : []
    this.#ofClient = records.flatMap((one) => checked({ ...one }) ?? [])
    if (this.#ofClient.length === 0) {
      this.#exclude?.()
      this.#exclude = undefined
    } else if (this.#exclude !== undefined) this.#onChange?.()
    else this.#exclude = this.#conditions.include(this)
  }

  list(): Condition[] {
    return this.#ofClient
  }

  watch(listener: () => void): () => void {
    this.#onChange = listener
    return () => {}
  }

  close(): void {
    this.#unwatch()
    this.receive([])
  }
}

function checked(given: Record<string, unknown>): Condition | undefined {
  const [code, name, message, id, source, process] = (
    ['code', 'name', 'message', 'id', 'source', 'process'] as const
  ).map((key) => (typeof given[key] === 'string' ? given[key].slice(0, MAX_TEXT) : undefined))
  if (!/^[A-Z_]{1,40}$/.test(code ?? '') || !message || !id || !source || !process) return undefined
  return {
    ...{ code: code as Condition['code'], ...(name !== undefined && { name }), message },
    ...{ id, source, process, isDue: given.isDue === true },
    scope: given.scope === undefined ? undefined : 'process',
  }
}
