// The stores of the benchmarks. Their folder is removed at the end of the run.
import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { type EventType, Store, type StoreOptions } from 'tetralog'
import { inject } from 'vitest'
import { batchSize, fillStore } from '../contenders/subjects.js'
import { EventSource, type WorkloadEvent } from '../workload.js'

/** The number of events in the store that is read. */
export const filledEvents = inject('mode') === 'smoke' ? 5000 : 500_000

const newPath = (): string => mkdtempSync(join(inject('folder'), 'store-'))

export interface EmptyStore<E extends EventType> {
  readonly store: Store<E>
  readonly path: string
  /** Checks that the store has gained so many events, and removes it. */
  readonly finish: (events: number) => Promise<void>
}

export async function openEmpty<E extends EventType = WorkloadEvent>(
  options: Pick<StoreOptions, 'durability'> = {},
): Promise<EmptyStore<E>> {
  const path = newPath()
  const store = await Store.open<E>(path, options)
  async function finish(events: number): Promise<void> {
    assert.equal(await store.query().count(), events)
    await store.close()
    rmSync(path, { recursive: true })
  }
  return { store, path, finish }
}

/** The events of the store that is read, in batches. */
export const filledBatches = () => new EventSource().batches(filledEvents, batchSize)

let filledPath: string | undefined

/** Opens the store that is read. The first call in a file fills it. */
export async function openFilled(): Promise<Store<WorkloadEvent>> {
  if (filledPath === undefined) {
    filledPath = newPath()
    await fillStore(filledPath, filledBatches())
  }
  return Store.open<WorkloadEvent>(filledPath)
}
