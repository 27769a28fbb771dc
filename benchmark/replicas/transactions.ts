// Transactions that commit an event and a row, beside those that insert both into tables.
import { randomUUID } from 'node:crypto'
import type { Postgres } from '../../__test__/helpers/journal-servers.js'
import type { Orders } from '../cluster/member.js'
import { eventsForOneMs, rateOf } from '../cluster/writing.js'
import { inFreshFolder } from '../contenders/subjects.js'
import { Member } from '../link/processes.js'
import type { Settings } from '../measurement.js'
import type { Measure } from '../program.js'

export async function transactions(
  settings: Settings,
  { connectionString }: Postgres,
  measure: Measure,
): Promise<void> {
  await using member = new Member<Orders>('cluster/member.js')
  const ms = settings.events / eventsForOneMs
  for (const callers of [1, 16]) {
    const afterOrder = async (ordered: Promise<void>) => {
      await ordered
      const rate = await rateOf([member], callers, ms)
      await member.order('close')
      return rate
    }
    const withRows = (folder: string) =>
      afterOrder(member.order('joinWithRows', folder, connectionString, randomUUID(), callers))
    const plain = () => afterOrder(member.order('makeTables', connectionString, callers))
    await measure({
      name: `an event and a row in one transaction, ${callers} ${callers === 1 ? 'caller' : 'callers'}`,
      unit: 'events/s',
      size: `${ms} ms`,
      contenders: [
        { name: 'one replica', kind: 'tetralog', round: () => inFreshFolder(settings, withRows) },
        { name: 'two tables', kind: 'peer', round: plain },
      ],
    })
  }
}
