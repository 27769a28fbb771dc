// The program behind `npm run bench keep`. It measures deletions, compaction and backups.
import { freedSpace } from '../measurements/freed-space.js'
import { backup, besideCompaction, besideDeletions, compaction } from '../measurements/keep.js'
import { runProgram } from '../program.js'

await runProgram({
  name: 'keep',
  events: 'events of compaction and backup; the other measurements have a quarter or a tenth',
  usual: { events: 2_000_000, rounds: 3, smoke: 20_000 },
  work: async (settings, measure) => {
    const { events } = settings
    const small = { ...settings, events: events / 10 }
    for (const one of besideDeletions(small)) await measure(one)
    for (const one of besideCompaction({ ...settings, events: events / 4 })) await measure(one)
    await measure(backup(settings))
    await measure(compaction(settings))
    for (const one of freedSpace(small)) await measure(one)
  },
})
