// The client finds the same mistakes in a fold as a store does.
import { expect, test } from 'vitest'
import { connect, type Fold } from '../../src/client/index.js'
import { served } from '../server/servers.js'

const added = () => ({ fact: 'added' })

test('a fold that changes an object which two entities share is refused', async () => {
  const client = connect((await served()).url)
  const EMPTY = { facts: [] as string[] }
  const fold: Fold<typeof EMPTY> = {
    initial: () => ({ ...EMPTY }),
    apply: (state, { fact }) => void state.facts.push(fact),
  }
  await client.execute(fold, 'a', added)
  const refusal = { argument: 'fold.initial', written: false }
  await expect(client.execute(fold, 'b', added)).rejects.toMatchObject(refusal)
})

test("an error of apply for a command's own event says that the event is written", async () => {
  const client = connect((await served()).url)
  const fold: Fold<number> = {
    initial: () => 0,
    apply() {
      throw new RangeError('unknown fact')
    },
  }
  const error = { name: 'RangeError', written: true }
  await expect(client.execute(fold, 'a', added)).rejects.toMatchObject(error)
})
