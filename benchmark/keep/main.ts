// The program behind `npm run bench keep`. It measures deletions, compaction and backups.
import { join } from 'node:path'
import { Store } from 'tetralog'
import { freedSpace } from '../measurements/freed-space.js'
import {
  backup,
  besideCompaction,
  besideDeletions,
  compaction,
  fillWithDeletions,
} from '../measurements/keep.js'
import { runProgram } from '../program.js'

await runProgram({
  name: 'keep',
  events: 'events of compaction and backup; the other measurements have a quarter or a tenth',
  usual: { events: 2_000_000, rounds: 3, smoke: 20_000 },
  work: async (settings, measure) => {
    const { events, folder } = settings
    const small = { ...settings, events: events / 10 }
    const paths = [join(folder, 'none'), join(folder, 'many')] as const
    await fillWithDeletions(small, paths[0], false)
    await fillWithDeletions(small, paths[1], true)
    await using none = await Store.open(paths[0])
    await using many = await Store.open(paths[1])
    for (const one of besideDeletions(small, [none, many])) await measure(one)
    for (const one of besideCompaction({ ...settings, events: events / 4 })) await measure(one)
    await measure(backup(settings))
    await measure(compaction(settings))
    for (const one of freedSpace(small)) await measure(one)
  },
})
