// The processes of a group of rows. They last from row to row, because services run for long, and V8 needs time to
// optimise their code.
import { mkdirSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { Member, Server } from '../link/processes.js'
import type { Orders } from './member.js'
import type { Rivals } from './rivals.js'
import type { RouteOrders } from './route.js'
import type { Need, Round, ServerName, Side } from './row.js'
import { scale } from './scale.js'
import { times } from './timing.js'

let ids = 0

const newId = (): string => `side${ids++}`

export class Processes implements AsyncDisposable {
  readonly #folder: string
  readonly #rivals: Rivals
  #running = new AsyncDisposableStack()
  readonly #members = new Map<string, Member<Orders>>()
  readonly #servers = new Map<Need, Promise<string> | undefined>()

  constructor(folder: string, rivals: Rivals) {
    this.#folder = folder
    this.#rivals = rivals
  }

  /** Opens the side with these numbers in its processes, until `cleanup` closes it. */
  async open(
    side: Side,
    row: number,
    index: number,
    cleanup: AsyncDisposableStack,
  ): Promise<Round> {
    const id = newId()
    const folder = join(this.#folder, id)
    mkdirSync(folder)
    cleanup.defer(() => rmSync(folder, { recursive: true, force: true }))
    const addresses: Partial<Record<ServerName, string>> = {}
    for (const need of side.needs) {
      const address = await this.#addressOf(need, id, cleanup)
      if (address !== undefined) addresses[need as ServerName] = address
    }
    const members = times(side.processes ?? 1, (nth) => this.#member(side, nth))
    for (const [nth, member] of members.entries()) {
      await member.order('open', scale, row, index, { id, folder, nth, addresses })
      cleanup.defer(() => member.order('close', id))
    }
    return async (ms) => {
      const results = await Promise.all(members.map((member) => member.order('round', id, ms)))
      return results.reduce((sum, result) => sum + result)
    }
  }

  /** Ends all processes. The next row starts new ones. */
  async end(): Promise<void> {
    await this.#running.disposeAsync()
    this.#running = new AsyncDisposableStack()
    this.#members.clear()
    this.#servers.clear()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.end()
  }

  /** The sides of a smoke run share their processes, which saves time. */
  #member({ name }: Side, nth: number): Member<Orders> {
    return this.#members.getOrInsertComputed(`${scale.isSmoke ? '' : name} ${nth}`, () =>
      this.#running.use(new Member<Orders>('width/member.js')),
    )
  }

  async #addressOf(need: Need, id: string, cleanup: AsyncDisposableStack) {
    if (need === 'redis') return String(await this.#rivals.redisPort())
    if (need !== 'postgres') return this.#servers.getOrInsertComputed(need, () => this.#start(need))
    const url = await this.#rivals.database(id)
    if (!scale.isSmoke) cleanup.defer(() => this.#rivals.drop(id))
    return url
  }

  #start(need: Need): Promise<string> | undefined {
    const id = newId()
    const path = join(this.#folder, id)
    const route = () => this.#running.use(new Member<RouteOrders>('width/route.js'))
    if (need === 'tetralog') return this.#running.use(new Server(path)).url
    if (need === 'embedding') return route().order('overTetralog', path)
    if (need !== 'route') return undefined
    return this.#rivals.database(id).then((url) => route().order('overPostgres', url))
  }
}
