// The processes of each contender.
import { randomUUID } from 'node:crypto'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Member, Server } from '../link/processes.js'
import type { Kind } from '../measurement.js'
import type { Orders } from './member.js'
import type { Way } from './names.js'
import type { GraphileSetup } from './queues.js'

export interface Side {
  readonly name: string
  readonly kind: Kind
  /** Schedules and handles the jobs. */
  readonly member: Member<Orders>
}

const newMember = (cleanup: AsyncDisposableStack) =>
  cleanup.use(new Member<Orders>('timers/member.js'))

/** `keeper` is the process that has the timers. Only nodes need the address of PostgreSQL. */
export async function startTetralog(
  way: Way,
  folder: string,
  connectionString: string,
  cleanup: AsyncDisposableStack,
): Promise<Side & { readonly keeper: Member<Orders> | Server }> {
  const newPath = () => mkdtempSync(join(folder, 'store-'))
  const member = newMember(cleanup)
  const side = { name: way, kind: 'tetralog', member, keeper: member } as const
  if (way === 'connected') {
    // Deleting a consumer between rounds needs the permission `admin`.
    const [path, token] = [newPath(), randomUUID()]
    writeFileSync(`${path}.tokens`, `admin ${token}\n`, { mode: 0o600 })
    const server = cleanup.use(new Server(path, '--tokens', `${path}.tokens`))
    await member.order('connect', await server.url, token)
    return { ...side, keeper: server }
  }
  if (way === 'embedded') await member.order('open', newPath())
  else {
    const journal = { connectionString, name: randomUUID() }
    for (const node of [member, newMember(cleanup), newMember(cleanup)])
      await node.order('open', newPath(), journal)
  }
  return side
}

export async function startGraphile(
  name: string,
  connectionString: string,
  setup: GraphileSetup,
  cleanup: AsyncDisposableStack,
): Promise<Side> {
  const member = newMember(cleanup)
  await member.order('graphile', connectionString, setup)
  return { name, kind: 'peer', member }
}
