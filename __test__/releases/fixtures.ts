// The fixtures that releases have written. See ../fixtures/README.md.
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import type { Store } from '../../index.js'
import { temporaryFolder } from '../helpers/stores.js'
import { unpack } from './archive.mjs'
import { featuresOf } from './features.mjs'
import { readingsOf } from './readings.mjs'

const FOLDER = fileURLToPath(new URL('../fixtures/releases', import.meta.url))

export const RELEASES = readdirSync(FOLDER).sort()

/** Returns the releases that have a feature. */
export const releasesWith = (feature: string): string[] =>
  RELEASES.filter((release) => featuresOf(release)(feature))

/** Returns the releases that have written a fixture. */
export const releasesThatWrote = (name: string): string[] =>
  RELEASES.filter((release) => existsSync(join(FOLDER, release, `${name}.br`)))

/** A fixture, unpacked into a temporary folder. */
export class Fixture {
  readonly folder = temporaryFolder()
  readonly has: (feature: string) => boolean
  readonly readings

  constructor(release: string, name: string) {
    this.has = featuresOf(release)
    this.readings = JSON.parse(readFileSync(join(FOLDER, release, `${name}.json`), 'utf8'))
    unpack(readFileSync(join(FOLDER, release, `${name}.br`)), this.folder)
  }

  path(name: string): string {
    return join(this.folder, name)
  }

  text(name: string): string {
    return readFileSync(this.path(name), 'utf8')
  }

  /** Checks that a store shows all that the release has read. Only its reports may have gained members since. */
  async expectReadings(store: Store): Promise<void> {
    const readings = await readingsOf(store, this.has)
    expect(readings.events).toEqual(this.readings.events)
    expect(readings).toMatchObject({ ...this.readings, intact: true })
  }
}
