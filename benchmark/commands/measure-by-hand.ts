// The order service with `execute()`, beside a hand-written read and append on the same store.
import { loading } from './handlers.js'
import { subjects } from './names.js'
import { orders } from './orders.js'
import { callerCounts, timed } from './rounds.js'
import { shopperCommands } from './shoppers.js'
import { executing } from './sides.js'
import { type Suite, selected } from './suite.js'
import { plainTetralog } from './tetralog.js'

const node = 'a node over PostgreSQL'

export async function measureByHand(suite: Suite) {
  for (const label of ['embedded', 'shared', 'connected', node] as const) {
    const rows = selected(suite, subjects.byHand, label, callerCounts)
    if (rows.length === 0) continue
    const way = label === node ? await suite.rivals.postgres() : label
    if (way === undefined) continue
    await using cleanup = new AsyncDisposableStack()
    const tetralog = await plainTetralog(orders, suite.folder, way, cleanup)
    const store = { ...tetralog.store, execute: loading(orders, tetralog.store) }
    const sides = [tetralog, { name: 'by hand', kind: 'control', store } as const]
    for (const { name, callers } of rows) {
      const entrants = sides.map((side) => executing(side, callers, shopperCommands))
      await suite.measure(timed(suite, name, entrants, { warmUpShare: 1 / sides.length }))
    }
  }
}
