// Checks that all processes agree on the store's problems, once the disturbances have ended.
import { expect, vi } from 'vitest'
import type { Problem } from '../../index.js'
import { type Run, SETTLING, type Slot } from './run.js'

/** What the disturbances cause. The workloads leave other problems on purpose, such as dead letters. */
const OF_FAULTS =
  /^(BUCKET|JOURNAL|VAULT|WRITER)_(FAILING|UNREACHABLE)$|^(DAMAGED|PROJECTION_STOPPED)$/

/** The nodes' clocks stay wrong to the end, which their vault reports, and so do the tenants that use it. */
function isOfFault({ code, name, message }: Problem): boolean {
  if (name === 'clients') return message.includes('PROJECTION_STOPPED')
  return OF_FAULTS.test(code) && !(code === 'VAULT_FAILING' && message.includes('clock'))
}

const ofFaults = (list: Problem[]): string[] => list.filter(isOfFault).map(({ code }) => code)

async function expectEverywhere(run: Run, codes: readonly string[]): Promise<void> {
  await vi.waitFor(async () => {
    const lists = await run.everywhere<Problem[][]>('return await work.problems()')
    for (const list of lists.flat()) expect(ofFaults(list), JSON.stringify(list)).toEqual(codes)
  }, SETTLING)
}

async function checkProjection(run: Run, slot: Slot, of: string, code: string): Promise<void> {
  await run.in(slot, `await work.breakProjection('${of}')`)
  await expectEverywhere(run, [code])
  await run.in(slot, 'await work.closeBrokenProjection()')
  await expectEverywhere(run, [])
}

export async function checkProblems(run: Run): Promise<void> {
  await expectEverywhere(run, [])
  await checkProjection(run, run.pick(run.slots), 'store', 'PROJECTION_STOPPED')
  const withTenants = run.slots.filter(({ lanes }) => lanes.length > 0)
  await checkProjection(run, run.pick(withTenants), 'tenant', 'UNKNOWN')
}
