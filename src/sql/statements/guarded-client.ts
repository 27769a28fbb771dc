// Wraps a client of `pg` that a program borrows for part of a transaction, so that every statement passes a gate.
import { isPlainPromise } from './results.js'

export type DriverMethod = (...args: unknown[]) => unknown

export interface StatementGate {
  /** Throws unless the connection may be used now. Returns `statement` as it is to be sent. */
  admit(statement?: unknown): unknown
  /** Makes an admitted call. */
  send(method: DriverMethod, self: unknown, args: unknown[]): unknown
}

const ignore = (): void => {}

/** A client of `pg` runs everything through `query()`, which reports errors to a promise or a callback. */
export function guardedClient<Client extends { readonly query: unknown }>(
  gate: StatementGate,
  client: Client,
  release: () => void,
): Client {
  function query(...args: unknown[]): unknown {
    let result: unknown
    try {
      args[0] = gate.admit(args[0])
      result = gate.send(client.query as DriverMethod, client, args)
    } catch (error) {
      const callback = args.at(-1)
      if (typeof callback === 'function') return void Promise.resolve().then(() => callback(error))
      if ('submit' in Object(args[0])) throw error
      result = Promise.reject(error)
    }
    // A failure aborts the transaction, so it is reported even if the program does not await it.
    if (isPlainPromise(result)) result.catch(ignore)
    return result
  }
  return new Proxy(client, {
    get: (_, name) =>
      name === 'query' ? query : name === 'release' ? release : Reflect.get(client, name),
  })
}
