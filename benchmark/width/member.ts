// A process in which sides work, so that none pays for the garbage or the compiled code of another.
import { obey } from '../link/processes.js'
import type { Round } from './row.js'
import { allRows } from './rows/index.js'
import { type Scale, setScale } from './scale.js'
import { type Place, Setting } from './setting.js'

/** The open sides, by their ids. */
const sides = new Map<string, { readonly setting: Setting; readonly round: Round }>()

function sideOf(id: string) {
  const side = sides.get(id)
  if (side === undefined) throw new Error(`The side ${id} is not open.`)
  return side
}

const orders = {
  async open(scale: Scale, row: number, index: number, place: Place): Promise<void> {
    setScale(scale)
    const side = allRows()[row]?.sides[index]
    if (side === undefined) throw new Error(`Row ${row} has no side ${index}.`)
    const setting = new Setting(place)
    sides.set(place.id, { setting, round: await side.open(setting) })
  },

  round: (id: string, ms: number): Promise<number> => sideOf(id).round(ms),

  async close(id: string): Promise<void> {
    await sideOf(id).setting.cleanup.disposeAsync()
    sides.delete(id)
  },
}

export type Orders = typeof orders

obey(orders)
