// Lets the commands that change a store work beside a program that has opened it for itself.

import { clearTimeout, setTimeout } from '../../base/platform.js'
import type { EmbeddedContext } from '../context.js'
import { type Invitation, listenLocally, type RpcListener } from './listener.js'

/** Time from the opening to the listening, so that neither the opening nor a short program waits for it. */
const DELAY_MS = 200

/** Ends the listeners of stores that nobody has closed. */
const collected = new FinalizationRegistry<() => Promise<void>>((close) => void close())

/** Listens for commands soon, and with `isShared` for stores that are opened so too. Returns the function that ends that. */
export function inviteCommands(
  open: EmbeddedContext,
  directory: string,
  isShared: boolean,
): () => Promise<void> {
  const close = listenSoon({ directory, open: weakly(new WeakRef(open)), isShared })
  collected.register(open, close)
  return close
}

/** The listener must not keep the store. */
const weakly = (open: WeakRef<EmbeddedContext>) => (): EmbeddedContext | undefined => open.deref()

function listenSoon(invitation: Invitation): () => Promise<void> {
  let listening: Promise<RpcListener | undefined> | undefined
  let closing: Promise<void> | undefined
  const listen = async (): Promise<RpcListener | undefined> => {
    return closing === undefined && invitation.open()?.addon.isInPlace()
      ? listenLocally(invitation)
      : undefined
  }
  const timer = setTimeout(() => {
    // Without a listener the store works as well, and commands say that it is locked.
    listening = listen().catch(() => undefined)
  }, DELAY_MS).unref()
  return () => {
    clearTimeout(timer)
    closing ??= Promise.resolve(listening).then((one) => one?.close())
    return closing
  }
}
