// Creates the directory of a new node from a copy of another one, which is verified before it is installed.

import type { AppliedIndex } from '../cluster/chain.js'
import { CopyError, type CopyOptions } from '../cluster/fetch-copy.js'
import { canResume, savedIndexIn } from '../cluster/saved-index.js'
import { closeStore } from '../core/close.js'
import type { Integrity } from '../integrity/options.js'
import { verify } from '../integrity/verify.js'
import { readStats } from '../stats/stats.js'
import { openDirectory } from './embedded.js'
import { settings } from './options.js'
import { fillVacant, install, newStage } from './staging.js'

export interface CloneResult {
  readonly id: string
  readonly events: number
  readonly head: number
  readonly bytes: number
  /** The journal entry after which the new node continues. */
  readonly item: number
}

export interface CloneOptions extends CopyOptions {
  readonly integrity?: Integrity | undefined
  /** Throws a `CopyError` to reject a copy with this applied index. */
  accept?(appliedIndex: AppliedIndex): Promise<void>
}

/** Writes a backup of a node to a folder, and syncs its files. */
export type CloneSource = (folder: string) => Promise<void>

/** Tries the sources in order, and installs the first copy that passes verification. */
export function cloneInto(
  directory: string,
  sources: Iterable<CloneSource> | AsyncIterable<CloneSource>,
  options: CloneOptions,
): Promise<CloneResult> {
  const advice =
    'use a new directory, or move this one away. A cloned node needs none of its old files'
  return fillVacant(directory, advice, () => cloneFirst(directory, sources, options))
}

async function cloneFirst(
  directory: string,
  sources: Iterable<CloneSource> | AsyncIterable<CloneSource>,
  options: CloneOptions,
): Promise<CloneResult> {
  const problems = new Set<string>()
  for await (const fill of sources) {
    try {
      const stage = await newStage(directory)
      await fill(stage)
      const cloned = await verifyCopy(stage, options)
      options.signal?.throwIfAborted()
      await install(stage, directory)
      return cloned
    } catch (error) {
      options.signal?.throwIfAborted()
      if (!(error instanceof CopyError)) throw error
      problems.add(error.message)
    }
  }
  throw new CopyError([...problems].join('; '))
}

async function verifyCopy(
  folder: string,
  { integrity, accept, signal, onProgress }: CloneOptions,
): Promise<CloneResult> {
  const progressOptions = { signal, onProgress }
  const copy = await openDirectory(folder, {
    ...settings({ readOnly: true }),
    integrity,
    ...progressOptions,
  })
  try {
    const { ok, damage } = await verify(copy.session, {
      entity: undefined,
      since: undefined,
      ...progressOptions,
    })
    if (!ok) {
      throw new CopyError(
        `the copy is damaged (${damage[0]?.reason}): run 'tetralog verify' on the source, and clone another node or backup`,
      )
    }
    const appliedIndex = await savedIndexIn(copy.state)
    if (appliedIndex === undefined)
      throw new CopyError(
        'the copy has no applied index in a journal: clone another node or backup',
      )
    if (!(await canResume(copy.state))) {
      throw new CopyError(
        "the source has lost values or events to damage, so a clone of it could not start: clone another node or backup, or begin a new journal from it with 'tetralog journal restore'",
      )
    }
    await accept?.(appliedIndex)
    const { events, head, bytes } = await readStats(copy)
    return { id: copy.info.id, events, head, bytes, item: appliedIndex.n }
  } finally {
    await closeStore(copy)
  }
}
