// The program behind `npm run bench commands`. It measures what an application does: load a state, decide, and append.
import { runProgram } from '../program.js'
import { measureByHand } from './measure-by-hand.js'
import { measureLoneCalls } from './measure-calls.js'
import { measureCoupons } from './measure-coupons.js'
import { measureCold, measureHot, measureOrders, measureTurns } from './measure-entities.js'
import { findRivals } from './rivals.js'
import { eventsForOneMs } from './rounds.js'

const usual = { events: 100_000, rounds: 7, smoke: 1000 }

await runProgram({
  name: 'commands',
  events: `cold orders, and events stored before coupons and lone calls; a round lasts 1 ms for ${eventsForOneMs} of them`,
  usual,
  async work(settings, measure, isSelected) {
    await using cleanup = new AsyncDisposableStack()
    const rivals = findRivals(settings.folder, settings.events <= usual.smoke, cleanup)
    const suite = { ...settings, rivals, measure, isSelected }
    for (const measureIn of [measureOrders, measureHot, measureCold]) {
      await measureIn(suite, 'embedded')
      await measureIn(suite, 'connected')
    }
    await measureTurns(suite)
    await measureCoupons(suite)
    await measureByHand(suite)
    await measureLoneCalls(suite)
  },
})
