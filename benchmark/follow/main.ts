// The program behind `npm run bench follow`. It measures subscriptions.
import { join } from 'node:path'
import { Store } from 'tetralog'
import { batchSize, fillStore } from '../contenders/subjects.js'
import { appendsBesideIdle, catchUp, delivery } from '../measurements/follow.js'
import { runProgram } from '../program.js'
import { EventSource } from '../workload.js'

await runProgram({
  name: 'follow',
  events: 'events of each measurement',
  usual: { events: 500_000, rounds: 5, smoke: 5000 },
  work: async (settings, measure) => {
    const { events, folder } = settings
    const filled = join(folder, 'filled')
    await fillStore(filled, new EventSource().batches(events, batchSize))
    await using store = await Store.open(filled)
    const fresh = new EventSource().next(Math.min(events, 200_000))
    await measure(catchUp(store, events))
    await measure(appendsBesideIdle(settings, fresh))
    await measure(delivery(settings))
  },
})
