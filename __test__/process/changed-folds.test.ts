// The states that one release of a program has saved, in the process of the next.
import { expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

test('a release starts only from the states that its own code would compute', async () => {
  const path = temporaryFolder()
  /** `step` is in the source text of `apply`, and `factor` is not. */
  const release = async (step: number, factor: number) => {
    const { stdout, stderr } = await run(
      `const store = await Store.open(process.argv[1], { durability: 'none' })
      if ((await store.head()) < 0) await store.append(Array(3).fill({ entity: 'a', fact: 'f' }))
      const [factor, results] = [${factor}, {}]
      for (const [name, revision] of [['without'], ['with', 1]]) {
        let applied = 0
        const fold = { name, revision, snapshotEvery: 1, initial: () => 0, apply: (sum) => (applied++, sum + ${step} * factor) }
        results[name] = [(await store.load(fold, 'a')).state, await store.project(fold).upTo(), applied]
      }
      await store.close()
      console.log(JSON.stringify(results))`,
      [path],
    )
    expect(stderr).toBe('')
    return JSON.parse(stdout)
  }
  expect(await release(1, 1)).toEqual({ without: [3, 3, 6], with: [3, 3, 6] })
  expect(await release(2, 1)).toEqual({ without: [6, 6, 6], with: [6, 6, 6] })
  // The revision is a promise about what the text does not show.
  expect(await release(2, 10)).toEqual({ without: [60, 60, 6], with: [6, 6, 0] })
  expect(await release(1, 1)).toEqual({ without: [3, 3, 6], with: [3, 3, 0] })
})
