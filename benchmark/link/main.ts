// The program behind `npm run bench link`. It measures processes that share a directory, and clients of a server.
import { takesTurns } from '../beside/turns.js'
import { installedPeers } from '../contenders/install.js'
import { runProgram } from '../program.js'
import { grpcAppends, remoteAppends, remoteReads } from './serving.js'
import { sharing, takeover } from './sharing.js'

const usual = { events: 50_000, rounds: 5, smoke: 2000 }

await runProgram({
  name: 'link',
  events: 'events of a round of appends; other sizes follow it',
  usual,
  work: async (settings, measure) => {
    // A smoke run and a comparison of two builds need no other store.
    const peers = settings.events > usual.smoke && !takesTurns ? installedPeers().peers : []
    const sqlite = peers.filter(({ name }) => name.startsWith('better-sqlite3'))
    await sharing(settings, sqlite, measure)
    await takeover(settings, measure)
    await remoteAppends(settings, measure)
    await remoteReads(settings, measure)
    await grpcAppends(settings, measure)
  },
})
