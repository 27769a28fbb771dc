// Commands over a query, beside SERIALIZABLE transactions of PostgreSQL.
import type { Settings } from '../measurement.js'
import { redeemed } from './coupons.js'
import { subjects } from './names.js'
import { couponsInPostgres } from './postgres-coupons.js'
import { redemptions } from './redemptions.js'
import { callerCounts, type Entrant, timed } from './rounds.js'
import { sidesFor } from './sides.js'
import type { CouponStore, Side } from './stores.js'
import { type Suite, selected } from './suite.js'
import { couponsInTetralog } from './tetralog.js'

/** Fills the log that the sides share with the first redemptions. Their callers go on from there. */
async function prepare(settings: Settings, sides: readonly Side<CouponStore>[]) {
  const source = redemptions()
  const next = () => source.next().value
  await sides[0]?.store.fill(Array.from({ length: settings.events }, () => redeemed(next())))
  return (callers: number): Entrant[] =>
    sidesFor(callers, sides).map((side) => {
      const caller = async () => ((await side.store.redeem(next())) ? 1 : 0)
      return { ...side, callers: Array.from({ length: callers }, () => caller) }
    })
}

export async function measureCoupons(suite: Suite) {
  const rows = selected(suite, subjects.coupons, 'connected', callerCounts)
  if (rows.length === 0) return
  await using cleanup = new AsyncDisposableStack()
  const postgres = await suite.rivals.postgres()
  const ours = await prepare(suite, [await couponsInTetralog(suite.folder, cleanup)])
  const theirs = await prepare(suite, postgres ? await couponsInPostgres(postgres, cleanup) : [])
  for (const { name, callers } of rows)
    await suite.measure(timed(suite, name, [...ours(callers), ...theirs(callers)]))
}
