import { CopyError, fetchCopy } from '../../cluster/fetch-copy.js'
import { hasCode } from '../../core/errors/errors.js'
import { type CloneSource, cloneInto } from '../../open/clone.js'
import { isServerUrl } from '../../remote/rpc/address.js'
import { contextOf, type Store } from '../../store.js'
import { backUp } from '../../transfer/backup.js'
import { savedIndexOf } from '../cluster/status.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { isJournalUrl } from '../journals.js'
import { KEYS, readKeys } from '../keys.js'
import { SERVER, serversOf } from '../servers.js'
import { withReader } from '../stores.js'
import { counted, size } from '../terminal.js'

const CREDENTIALS = { token: '--token or TETRALOG_TOKEN', ca: '--ca FILE' }

export const clone = command({
  summary: 'create the directory of a new node, from another node or a backup',
  usage: 'SOURCE DIR',
  options: {
    ...OUTPUT,
    ...KEYS,
    token: {
      ...SERVER.token,
      help: 'if SOURCE is a URL: an admin token; default: TETRALOG_TOKEN',
    },
    ca: { ...SERVER.ca, help: SERVER.ca.help.replace('DIR', 'SOURCE') },
    cert: { ...SERVER.cert, help: SERVER.cert.help.replace('DIR', 'SOURCE') },
    key: SERVER.key,
  },
  examples: [
    'tetralog clone https://one.example.com:2113 data',
    'tetralog clone /mnt/backup/data data',
  ],
  notes: `SOURCE is the URL of a node, its directory, or a backup. The node can keep running. With a URL you
need the permission 'admin'. Afterwards, start the new node with 'tetralog serve' and the cluster's
journal.

DIR must be empty or missing, and becomes a store only when the copy is complete and verified. A
clone that fails removes its files. If it is killed, the next clone removes them.

A server first writes a backup into its temporary directory, so set its TMPDIR to a disk with room
for the store. If a killed server leaves a 'tetralog-copy-…' folder there, the next clone removes
it.`,
  manual: ['docs/operating/cluster.md'],
  async run(call) {
    const { args, terminal, signal } = call
    const [source, directory] = args as [string, string]
    if (directory === '' || isServerUrl(directory) || isJournalUrl(directory)) {
      throw new UsageError('DIR must be a directory on this machine: the source comes first')
    }
    const watch = { signal, onProgress: terminal.progress }
    const options = { ...watch, integrity: await readKeys(call.values, directory) }
    const fromFiles = async (store: Store) => {
      if ((await savedIndexOf(store)) === undefined) {
        throw new Error(
          `${source} is not a cluster node or a backup of one: serve it with --journal first, or copy it with 'tetralog backup'`,
        )
      }
      const copy: CloneSource = async (folder) =>
        void (await backUp(contextOf(store, 'backup'), folder, watch))
      return cloneInto(directory, [copy], options).catch(explain)
    }
    const fromServers = async () => {
      const { urls, ...credentials } = await serversOf(call)
      const sources = urls.map(
        (url): CloneSource =>
          (folder) =>
            fetchCopy({ url, ...credentials }, folder, watch, CREDENTIALS),
      )
      return cloneInto(directory, sources, options).catch(explain)
    }
    const explain = (error: unknown): never => {
      const { message, code = '', syscall } = error as NodeJS.ErrnoException
      if (error instanceof CopyError) throw new Error(message)
      if (hasCode(error, 'ERR_LOCKED'))
        throw new Error(`another clone into ${directory} is under way: wait for it`)
      if (syscall === undefined) throw error
      const advice = /^E(?:NOSPC|DQUOT|FBIG)$/.test(code)
        ? 'free some disk space'
        : 'pass a directory that this user may write to'
      throw new Error(
        `${directory} cannot be written (${message}): ${advice}, and run this again`,
        {
          cause: error,
        },
      )
    }
    const cloned = await (isServerUrl(source) ? fromServers() : withReader(call, fromFiles))
    const has = `${counted(cloned.events, 'event', 'events')} in ${size(cloned.bytes)}`
    await terminal.result(
      `${directory} has ${has}, verified, and continues after entry ${cloned.item}. Start it with the journal of the other nodes`,
      cloned,
    )
    return undefined
  },
})
