// On a node, each read of the program first catches up with the journal, so that it sees every write that any node had
// acknowledged before it began. The store's own reads do not, and a server catches up once for each request.
//
// A reading is marked with `isCurrent`, and its cursor catches up. Every other read is wrapped in `whenCurrent()`.
// __test__/cluster/current-reads.test.ts fails for a public method that it does not list as current or exempt.

import type { CurrentCalls } from '../addon/engine.js'
import { fromNative } from '../errors/errors.js'
import type { Session } from './session.js'
import type { Window } from './window.js'

/** Resolves when a read of the program may begin. Returns undefined if it may begin at once. */
export function beforeRead(session: Session): Promise<void> | undefined {
  if (!session.catchesUpToRead) return undefined
  session.refuseIfClosed()
  session.hook?.doubtKeys()
  return session.catchUp?.('read')
}

/** Runs a read of the program. */
export function whenCurrent<T>(session: Session, read: () => Promise<T>): Promise<T> {
  const caughtUp = beforeRead(session)
  if (caughtUp === undefined) return read()
  return caughtUp.then(read).catch((error: unknown) => {
    throw fromNative(error)
  })
}

/** For a client of a node, returns calls that the server answers after catching up. They save a round trip. */
export function currentCalls(session: Session): CurrentCalls | undefined {
  if (!session.catchesUpToRead) return undefined
  const { current } = session.native
  if (current !== undefined) session.hook?.doubtKeys()
  return current
}

/** Marks the window of a program's read. */
export const currentWindow = (session: Session, window: Window = {}): Window =>
  session.catchUp === undefined ? window : { ...window, isCurrent: true }
