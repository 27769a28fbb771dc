// The program behind `npm run bench storage`. It measures compression and the backup to a bucket, on JSON events.
import { runProgram } from '../program.js'
import { measureBucket } from './bucket.js'
import { measureCompression } from './compression.js'

await runProgram({
  name: 'storage',
  events: 'events of the store with small payloads; the one with large payloads has a tenth',
  usual: { events: 1_000_000, rounds: 5, smoke: 5000 },
  async work(settings, measure) {
    await measureCompression(settings, measure)
    await measureBucket(settings, measure)
  },
})
