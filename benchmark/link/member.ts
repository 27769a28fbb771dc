// A process that uses a store beside others, as the benchmark orders it to.
import { Store } from 'tetralog'
import { GroupCommit } from '../contenders/group-commit.js'
import { installedPeers } from '../contenders/install.js'
import type { WorkloadEvent } from '../workload.js'
import { Callers, type Work } from './callers.js'
import { obey } from './processes.js'

let callers: Callers

const orders = {
  async share(path: string): Promise<void> {
    const store = await Store.open(path, { shared: true })
    callers = new Callers((event) => store.append<WorkloadEvent>(event))
  },

  async sharePeer(path: string, name: string): Promise<void> {
    const peer = installedPeers().peers.find((one) => one.name === name)
    if (peer === undefined) throw new Error(`There is no peer ${name}.`)
    const store = peer.open(path, { isDurable: true, isShared: true })
    const group = new GroupCommit(store)
    callers = new Callers((event, isAlone) =>
      isAlone ? store.append([event]) : group.append(event),
    )
  },

  async serve(path: string): Promise<string> {
    const store = await Store.open(path)
    return (await store.serve({ host: '127.0.0.1', port: 0, anonymous: true })).url
  },

  appendUntil: (work: Work, end: number) => callers.appendUntil(work, end),
  appendSome: (work: Work, events: number) => callers.appendSome(work, events),
}

export type Orders = typeof orders

obey(orders)
