// Three nodes and a client of all three, as processes under load. Every connection goes through a relay.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { eventually } from '../../helpers/journal-servers.js'
import { Relay } from '../../helpers/relay.js'
import { Member } from './member.js'
import type { Address, Outcome } from './program.js'

const TOKEN = 'the-token-of-the-nodes-in-this-test-0123'
const SERVER = /127\.0\.0\.1:(\d+)/g

/** The number of nodes that have a `link`. */
export type Linked = 0 | 2 | 3

const urlOf = ({ port }: Relay) => `http://127.0.0.1:${port}`

/** The outcomes that one program was told, over all its runs. */
class Caller {
  readonly outcomes: Outcome[] = []
  member = this.spawn()
  /** The number of its calls that are under way at a time. */
  calls = 0

  load(calls = this.calls): Promise<void> {
    this.calls = calls
    return this.member.order('load', calls)
  }

  protected spawn(): Member {
    return new Member((outcome) => this.outcomes.push(outcome))
  }

  get acknowledged(): number {
    return this.outcomes.filter(({ is }) => is === 'acknowledged').length
  }
}

export class Node extends Caller {
  readonly toJournal: Relay[] = []
  readonly fromNodes: Relay
  readonly fromClient: Relay
  readonly #open: (member: Member) => Promise<number>

  constructor(fromNodes: Relay, fromClient: Relay, open: (member: Member) => Promise<number>) {
    super()
    this.fromNodes = fromNodes
    this.fromClient = fromClient
    this.#open = open
  }

  async open(): Promise<void> {
    this.fromNodes.target = this.fromClient.target = await this.#open(this.member)
    await eventually(() => this.member.order('consume'))
  }

  kill(): Promise<void> {
    this.fromNodes.target = this.fromClient.target = undefined
    return this.member.kill()
  }

  /** Starts a killed node with the directory that it had. */
  async start(): Promise<void> {
    this.member = this.spawn()
    await this.open()
    await this.load()
  }
}

export class Cluster {
  readonly folder = mkdtempSync(join(tmpdir(), 'tetralog-cluster-'))
  readonly address: Address
  readonly nodes: Node[] = []
  readonly client = new Caller()

  constructor(address: Address) {
    this.address = address
  }

  get callers(): Caller[] {
    return [...this.nodes, this.client]
  }

  /** Resolves when every process has had appends acknowledged. */
  async start(linked: Linked, calls: number): Promise<void> {
    const tokens = join(this.folder, 'tokens')
    writeFileSync(tokens, `admin ${TOKEN} nodes\n`, { mode: 0o600 })
    for (let nth = 0; nth < 3; nth++) {
      let text = JSON.stringify(this.address)
      const fromNodes = await Relay.to()
      const link = nth < linked ? { url: urlOf(fromNodes), token: TOKEN } : undefined
      const node = new Node(fromNodes, await Relay.to(), (member) =>
        member.order('open', join(this.folder, `${nth}`), JSON.parse(text), tokens, link),
      )
      this.nodes.push(node)
      for (const [, port] of text.matchAll(SERVER))
        node.toJournal.push(await Relay.to(Number(port)))
      const relays = [...node.toJournal]
      text = text.replace(SERVER, () => `127.0.0.1:${relays.shift()?.port}`)
    }
    await Promise.all(this.nodes.map((node) => node.open()))
    const urls = this.nodes.map(({ fromClient }) => urlOf(fromClient))
    await this.client.member.order('connect', urls, TOKEN)
    await Promise.all(this.callers.map((caller) => caller.load(calls)))
    await this.progress()
  }

  /** Resolves when each of these has had some more appends acknowledged. */
  async progress(callers: Caller[] = this.callers): Promise<void> {
    await Promise.all(
      callers.map((caller) => {
        const goal = caller.acknowledged + 4 * caller.calls
        return eventually(async () => {
          if (caller.acknowledged >= goal) return
          const nth = this.nodes.indexOf(caller as Node)
          throw new Error(`${nth < 0 ? 'The client' : `Node ${nth}`} has not written for a minute.`)
        })
      }),
    )
  }

  /** Gives the node that has put the newest events. */
  async writer(): Promise<Node> {
    const states = await Promise.all(this.nodes.map(({ member }) => member.order('state')))
    const { writer } = states.reduce((one, other) => (other.item > one.item ? other : one))
    return this.nodes[states.findIndex(({ node }) => node === writer)] as Node
  }

  /** Ends the load, when all calls have their outcomes. */
  async rest(): Promise<void> {
    await Promise.all(this.callers.map(({ member }) => member.order('rest')))
  }

  async stop(keepsFiles = false): Promise<void> {
    await Promise.all(this.callers.map(({ member }) => member.kill()))
    for (const { toJournal, fromNodes, fromClient } of this.nodes)
      for (const relay of [...toJournal, fromNodes, fromClient]) relay.close()
    if (!keepsFiles) rmSync(this.folder, { recursive: true, force: true, maxRetries: 5 })
  }
}
