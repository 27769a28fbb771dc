// Checks that all processes agree on the store's problems, once the disturbances have ended.
import { expect, vi } from 'vitest'
import { type Run, SETTLING } from './run.js'

/** What the disturbances cause. The workloads leave other problems on purpose, such as dead letters. */
const OF_FAULTS =
  /^(BUCKET|JOURNAL|VAULT|WRITER)_(FAILING|UNREACHABLE)$|^DAMAGED$|^PROJECTION_STOPPED$/

async function expectEverywhere(run: Run, codes: readonly string[]): Promise<void> {
  await vi.waitFor(async () => {
    const lists = await run.everywhere<{ code: string }[][]>('return await work.problems()')
    for (const list of lists.flat()) {
      const listed = list.filter(({ code }) => OF_FAULTS.test(code))
      expect(listed).toMatchObject(codes.map((code) => ({ code })))
    }
  }, SETTLING)
}

export async function checkProblems(run: Run): Promise<void> {
  const slot = run.pick(run.slots)
  await expectEverywhere(run, [])
  await run.in(slot, 'await work.breakProjection()')
  await expectEverywhere(run, ['PROJECTION_STOPPED'])
  await run.in(slot, 'await work.closeBrokenProjection()')
  await expectEverywhere(run, [])
}
