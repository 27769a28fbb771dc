// Brings a cluster node up to date for a command. A node may lack events that other nodes have stored. Most commands
// decide without waiting for them, because their append fails if the state was outdated. A command catches up first
// only if it has an id, a single attempt or a limited token. It catches up afterwards if it has appended nothing.

import { hasCode } from '../../core/errors/errors.js'
import { unlessAborted } from '../../core/loop/abort.js'
import type { Command } from './command.js'
import { findRepeated } from './repeats.js'
import type { CommandOutcome } from './request.js'

/**
 * Catches up with the journal. If the journal is unavailable but this node has already stored the command, this returns
 * the stored command's outcome instead of rejecting.
 */
export async function catchUp<S>(command: Command<S>): Promise<CommandOutcome<S> | undefined> {
  try {
    await unlessAborted(command.context.session.catchUp?.(), command.options.signal)
    command.hasCaughtUp = true
    return undefined
  } catch (error) {
    const repeated = hasCode(error, 'ERR_JOURNAL') && (await findRepeated(command))
    if (repeated) return repeated
    throw error
  }
}
