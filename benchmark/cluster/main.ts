// The program behind `npm run bench cluster`. It measures nodes with a journal, on servers that it starts itself.
import {
  hasNats,
  hasPostgres,
  startNats,
  startPostgres,
} from '../../__test__/helpers/journal-servers.js'
import { runProgram } from '../program.js'
import { reading } from './reading.js'
import { writing } from './writing.js'

const usual = { events: 60_000, rounds: 5, smoke: 2000 }

await runProgram({
  name: 'cluster',
  events: 'a round of appends lasts 1 ms for 40 of them; other sizes follow it',
  usual,
  work: async (settings, measure) => {
    if (!hasPostgres || !hasNats) {
      const sentence = 'Nothing is measured: install PostgreSQL and nats-server, on Linux.'
      if (settings.events > usual.smoke) throw new Error(sentence)
      return console.log(sentence)
    }
    const [postgres, nats] = await Promise.all([startPostgres(), startNats()])
    try {
      await writing(settings, postgres, nats, measure)
      await reading(settings, postgres, measure)
    } finally {
      await Promise.all([postgres.stop(), nats.stop()])
    }
  },
})
