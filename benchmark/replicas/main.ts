// The program behind `npm run bench replicas`. It measures a store whose home is PostgreSQL, on a server that it starts itself.
import { hasPostgres, startPostgres } from '../../__test__/helpers/journal-servers.js'
import { runProgram } from '../program.js'
import { reading } from './reading.js'
import { starting } from './starting.js'
import { transactions } from './transactions.js'

const usual = { events: 60_000, rounds: 5, smoke: 2000 }

await runProgram({
  name: 'replicas',
  events: 'a round of transactions lasts 1 ms for 40 of them; other sizes follow it',
  usual,
  work: async (settings, measure, isSelected) => {
    if (!hasPostgres) {
      const sentence = 'Nothing is measured: install PostgreSQL, on Linux.'
      if (settings.events > usual.smoke) throw new Error(sentence)
      return console.log(sentence)
    }
    const postgres = await startPostgres()
    try {
      await transactions(settings, postgres, measure)
      await reading(settings, postgres, measure)
      await starting(settings, postgres, measure, isSelected)
    } finally {
      await postgres.stop()
    }
  },
})
