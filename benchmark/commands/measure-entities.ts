// Commands on entities with `execute()`, beside hand-written handlers on the other stores.
import { coldOrders } from './cold-orders.js'
import { caching, inOneTransaction, loading, queued } from './handlers.js'
import { subjects, variants } from './names.js'
import { type OrderEvent, orders } from './orders.js'
import { callerCounts, manyCallers, timed } from './rounds.js'
import { shopperCommands } from './shoppers.js'
import {
  connectedRivals,
  embeddedRivals,
  executing,
  handledBy,
  openRivals,
  type Placement,
  sidesFor,
} from './sides.js'
import { reservations, type StockEvent, stock } from './stock.js'
import type { Streams } from './stores.js'
import { type Suite, selected } from './suite.js'
import { alternatingClients, guidedTetralog, plainTetralog } from './tetralog.js'

export async function measureOrders(suite: Suite, way: Placement) {
  const rows = selected(suite, subjects.orders, way, callerCounts)
  if (rows.length === 0) return
  await using cleanup = new AsyncDisposableStack()
  const tetralog = await plainTetralog(orders, suite.folder, way, cleanup)
  const rivalsFor = await openRivals<OrderEvent>(suite, way, cleanup)
  for (const { name, callers } of rows) {
    await using afterRow = new AsyncDisposableStack()
    const sides = [
      tetralog,
      ...(callers > 1 ? [await guidedTetralog(orders, suite.folder, way, afterRow)] : []),
      ...handledBy(rivalsFor(callers), (store) => loading(orders, store)),
      ...handledBy(rivalsFor(callers), (store) => caching(orders, store), variants.cache),
    ]
    const entrants = sides.map((side) => executing(side, callers, shopperCommands))
    await suite.measure(timed(suite, name, entrants))
  }
}

export async function measureHot(suite: Suite, way: Placement) {
  for (const { name, callers } of selected(suite, subjects.hot, way, [manyCallers])) {
    await using cleanup = new AsyncDisposableStack()
    const local = way === 'embedded' ? embeddedRivals<StockEvent>(suite, cleanup) : []
    const remote = way === 'connected' ? await connectedRivals<StockEvent>(suite, cleanup) : []
    // Queued commands append one at a time, as a lone caller does.
    const rivals = sidesFor<Streams<StockEvent>>(1, [...local, ...remote])
    const sides = [
      await plainTetralog(stock, suite.folder, way, cleanup),
      await guidedTetralog(stock, suite.folder, way, cleanup),
      ...handledBy(rivals, (store) => queued(caching(stock, store)), variants.cache),
      ...handledBy(local, (store) => inOneTransaction(stock, store), variants.transaction),
    ]
    const entrants = sides.map((side) => {
      const commands = reservations()
      return executing(side, callers, () => commands)
    })
    await suite.measure(timed(suite, name, entrants))
  }
}

export async function measureCold(suite: Suite, way: Placement) {
  for (const { name, callers } of selected(suite, subjects.cold, way, callerCounts)) {
    await using cleanup = new AsyncDisposableStack()
    const tetralog = await plainTetralog(orders, suite.folder, way, cleanup)
    const rivals = (await openRivals<OrderEvent>(suite, way, cleanup))(callers)
    const { stored, commandsOf } = coldOrders(suite.events, callers)
    // The setups of a server share its events, so only the first finds it empty.
    for (const { store } of [tetralog, ...rivals])
      if ((await store.count()) === 0) await store.fill(stored)
    const sides = [tetralog, ...handledBy(rivals, (store) => loading(orders, store))]
    const entrants = sides.map((side) => executing(side, callers, commandsOf))
    await suite.measure(timed(suite, name, entrants))
  }
}

export async function measureTurns(suite: Suite) {
  for (const { name, callers } of selected(suite, subjects.turns, 'connected', [manyCallers])) {
    await using cleanup = new AsyncDisposableStack()
    const tetralog = await alternatingClients(orders, suite.folder, cleanup)
    // These handlers keep no state, so it does not matter which client has had the previous command.
    const rivals = await connectedRivals<OrderEvent>(suite, cleanup)
    const sides = [tetralog, ...handledBy(rivals, (store) => loading(orders, store))]
    const entrants = sides.map((side) => executing(side, callers, shopperCommands))
    await suite.measure(timed(suite, name, entrants))
  }
}
