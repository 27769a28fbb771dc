// The fixtures that releases have written. See ../fixtures/README.md.
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect } from 'vitest'
import type { Store } from '../../index.js'
import { temporaryFolder } from '../helpers/stores.js'
import { unpack } from './archive.mjs'
import { featuresOf } from './features.mjs'
import { readingsOf } from './readings.mjs'

const FOLDER = fileURLToPath(new URL('../fixtures/releases', import.meta.url))

export const RELEASES = readdirSync(FOLDER).sort((a, b) =>
  a.localeCompare(b, 'en', { numeric: true }),
)

/** Returns the releases that have a feature. */
export const releasesWith = (feature: string): string[] =>
  RELEASES.filter((release) => featuresOf(release)(feature))

/** Returns the options of a test that takes long, which `npm test` runs only for the newest release. */
export const slowUnlessNewest = (release: string) => ({
  tags: release === RELEASES.at(-1) ? [] : ['slow'],
  timeout: 120_000,
})

/** 0.2.0 had other words for an erased error message, which are replaced when the message is read. */
const reworded = (readings: string): string =>
  readings.replaceAll('personal data of its event.', 'personal data that it may have quoted.')

/** Up to 0.4.0, the filters that a store reported had a final star for a prefix. */
const respelled = (key: string, value: unknown): unknown =>
  key === 'entity' && Array.isArray(value)
    ? value.map((one) => (one.endsWith?.('*') ? { prefix: one.slice(0, -1) } : one))
    : value

/** A fixture, unpacked into a temporary folder. */
export class Fixture {
  readonly folder = temporaryFolder()
  readonly has: (feature: string) => boolean
  readonly readings

  constructor(release: string, name: string) {
    this.has = featuresOf(release)
    this.readings = JSON.parse(
      reworded(readFileSync(join(FOLDER, release, `${name}.json`), 'utf8')),
      respelled,
    )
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
