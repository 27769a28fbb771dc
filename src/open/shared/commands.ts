// Lets CLI commands change a store while a program has it open without `shared`.

import type { WriterContext } from '../../core/context.js'
import {
  clearTimeout,
  finalizationRegistry,
  setTimeout,
  type Weak,
  weakRef,
} from '../../core/loop/platform.js'
import {
  type ListenOptions,
  listenLocally,
  type RpcListener,
} from '../../remote/shared/listener.js'
import { WRITER_CALLS } from '../parts.js'

/** The listener starts this long after opening, so that it slows down neither the opening nor a short-lived program. */
const DELAY_MS = 200

/** Closes the listeners of stores that were garbage collected without being closed. */
const collected = finalizationRegistry<() => Promise<void>>((close) => void close())

/** Starts listening for commands after a delay, and with `isShared` for shared stores too. Returns a stop function. */
export function listenForCommands(
  context: WriterContext,
  directory: string,
  isShared: boolean,
): () => Promise<void> {
  const close = listenSoon({
    directory,
    open: weakly(weakRef(context)),
    calls: WRITER_CALLS,
    isShared,
  })
  collected.register(context, close)
  return close
}

/** The listener must not prevent the store from being garbage collected. */
const weakly = (context: Weak<WriterContext>) => (): WriterContext | undefined => context.deref()

function listenSoon(options: ListenOptions): () => Promise<void> {
  let listening: Promise<RpcListener | undefined> | undefined
  let closing: Promise<void> | undefined
  const listen = async (): Promise<RpcListener | undefined> => {
    return closing === undefined && options.open()?.addon.isInPlace()
      ? listenLocally(options)
      : undefined
  }
  const timer = setTimeout(() => {
    // The store works without a listener. Commands then report that it is locked.
    listening = listen().catch(() => undefined)
  }, DELAY_MS).unref()
  return () => {
    clearTimeout(timer)
    closing ??= Promise.resolve(listening).then((one) => one?.close())
    return closing
  }
}
