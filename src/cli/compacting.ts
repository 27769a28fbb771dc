// Opens a store for a command that compacts it.

import { foldersSetAside } from '../open/set-aside.js'
import { type withReader, withWriter } from './stores.js'

/** Fails if opening sets log files aside, which the compaction could delete before anybody has read the warning. */
export const withCompactingWriter: typeof withReader = (call, work) => {
  const directory = call.args[0] as string
  const known = foldersSetAside(directory)
  return withWriter(call, false, async (store) => {
    const folder = foldersSetAside(directory).find((one) => !known.includes(one))
    if (folder === undefined) return work(store)
    throw new Error(
      `opening the store has moved log files to ${folder}, which a compaction may delete: move that folder out of the store if you need it, and run this again`,
    )
  })
}
