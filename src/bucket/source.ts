// The backup's view of the store: a consistent set of files at one moment.

import type { NativePin, NativeStore } from '../core/addon/binding.js'
import { BATCH, ROW } from '../core/addon/layouts.js'
import { dateNow } from '../core/loop/platform.js'
import { LOST_LINK_START } from '../core/read/lost-link.js'
import type { PointTime } from './clock.js'
import type { Point } from './format.js'
import { hex } from './work.js'

export type SourceEngine = Pick<
  NativeStore,
  'pin' | 'eventAsync' | 'fence' | 'hasOffloadingDue' | 'noteOffloading'
>

export interface LocalFile {
  readonly name: string
  readonly salt: string
  /** For a sealed segment, this may exclude the seal. */
  readonly length: number
  readonly isSealed: boolean
  readonly isCompressed: boolean
  readonly isCold: boolean
}

type Lineage = Pick<Point, 'link' | 'tombstone' | 'lost'>

/** Follows the recorded time of a store's newest event, which may come from another clock than this machine's. */
export class RecordedTime {
  readonly #engine: SourceEngine
  #events = 0
  #time = 0

  constructor(engine: SourceEngine) {
    this.#engine = engine
  }

  /** Continues from the bucket's newest point, whose last event may be cold by now, and so must not be read. */
  resumeAt({ log, latest = 0 }: Point): void {
    this.#events = log.events
    this.#time = latest
  }

  /** Returns the time in milliseconds. If the last of the `events` is hidden or damaged, an earlier one counts. */
  async upTo(events: number): Promise<number> {
    if (events === this.#events) return this.#time
    const batch = await this.#engine.eventAsync(events - 1).catch(() => null)
    this.#events = events
    if (batch === null) return this.#time
    const view = new DataView(batch.buffer, batch.byteOffset, batch.length)
    const row = view.getUint32(BATCH.rowsAt, true)
    this.#time = Math.floor(view.getFloat64(row + ROW.recordedAtUs, true) / 1000)
    return this.#time
  }
}

/** The store's files, pinned at one moment. They keep their disk space until `release()` is called. */
export class Moment {
  readonly pin: NativePin
  readonly point: Point

  private constructor(pin: NativePin, point: Point) {
    this.pin = pin
    this.point = point
  }

  static async of(
    engine: SourceEngine,
    store: string,
    timeOf = async (_events: number): Promise<PointTime> => ({ at: dateNow() }),
  ): Promise<Moment> {
    const pin = await engine.pin()
    try {
      const [tombstones, { log, state, current }] = [pin.tombstones(), pin.point()]
      const time = await timeOf(log.events)
      const link = state && (await pin.stateLink(state.events))
      return new Moment(pin, {
        store,
        ...time,
        log: { events: log.events, manifest: hex(log.manifest) },
        ...(state &&
          current && {
            state: {
              events: state.events,
              manifest: hex(state.manifest),
              current: hex(current),
              ...(link && { link: hex(link) }),
            },
          }),
        tombstones,
        ...((await lineageOf(pin, log.events, tombstones)) as Lineage),
      })
    } catch (error) {
      pin.release()
      throw error
    }
  }

  /** Returns the files from the given name on. Those of the state log come last. */
  files(from = ''): LocalFile[] {
    return this.pin.files(from).map((file) => ({ ...file, salt: hex(file.salt) }))
  }

  /**
   * Returns what this log lacks compared with a restore point, if anything. 'lost' means that it lacks only events
   * which a later repair has dropped.
   */
  async lacks(point: Point): Promise<'events' | 'deletions' | 'lost' | undefined> {
    const tombstones = Math.min(point.tombstones, this.point.tombstones)
    const own = await lineageOf(this.pin, point.log.events, tombstones)
    // The stub of a lost event does not have that event's link.
    const isStub = own?.link === LOST_LINK_START && point.link !== LOST_LINK_START
    if (own === undefined || (own.link !== point.link && !isStub)) return 'events'
    const isRepaired = isStub || own.lost > point.lost
    // A repair appends the tombstones of a lost segment again, which changes their order.
    if (
      own.tombstone !== point.tombstone &&
      !(isRepaired && (await this.#hasTombstone(point.tombstone)))
    )
      return 'deletions'
    return isRepaired ? 'lost' : undefined
  }

  async #hasTombstone(id: string | undefined): Promise<boolean> {
    for (let count = this.point.tombstones; count > 0; count--)
      if ((await lineageOf(this.pin, 0, count))?.tombstone === id) return true
    return false
  }

  /**
   * Returns whether this state log continues the state log of a restore point. If both have the same id, their chain
   * hashes decide. But a state log has no link to the one that it replaced. So one with another id is accepted if it
   * was created after the point, or if it is the newer of the two and this directory may have been the last writer.
   */
  async hasValuesOf({ state: other, at }: Point, wasWriter: boolean): Promise<boolean> {
    const { state: own } = this.point
    if (other === undefined || own === undefined) return other === undefined
    const [ours, theirs] = [stateLogOf(own), stateLogOf(other)]
    if (ours.id === theirs.id) {
      const link = await this.pin.stateLink(other.events)
      return (link === null ? undefined : hex(link)) === other.link
    }
    // Either test alone can miss a newer log, because clocks can go back, and `backup()` renumbers state logs.
    const isNewer = ours.createdUs > theirs.createdUs || ours.number > theirs.number
    return ours.createdUs > at * 1000 || (wasWriter && isNewer)
  }

  /** Whether the restore point has the same state log or none, so that `hasValuesOf()` need not rely on times. */
  hasStateLogOf({ state: other }: Point): boolean {
    const { state: own } = this.point
    return other === undefined || (own !== undefined && stateLogOf(own).id === stateLogOf(other).id)
  }

  /** Returns the key of each cold segment's object, or null if its cold file is damaged, which reads will report. */
  async coldKeys(): Promise<Map<string, string | null>> {
    const keys = new Map<string, string | null>()
    for (const { name, isCold } of this.files())
      if (isCold) keys.set(name, await this.pin.coldKey(name).catch(() => null))
    return keys
  }

  async fingerprint(name: string, offset: number): Promise<string | undefined> {
    const bytes = await this.pin.fingerprint(name, offset)
    return bytes === null ? undefined : hex(bytes)
  }

  release(): void {
    this.pin.release()
  }
}

/** Extracts the identity of a state log from its files `MANIFEST` and `CURRENT`. */
function stateLogOf(state: NonNullable<Point['state']>) {
  const [manifest, current] = [
    Buffer.from(state.manifest, 'hex'),
    Buffer.from(state.current, 'hex'),
  ]
  const numberAt = (bytes: Buffer, at: number): bigint =>
    bytes.length < at + 8 ? 0n : bytes.readBigUInt64LE(at)
  return {
    id: manifest.toString('hex', 40, 56),
    createdUs: numberAt(manifest, 64),
    number: numberAt(current, 32),
  }
}

async function lineageOf(
  pin: NativePin,
  events: number,
  tombstones: number,
): Promise<Lineage | undefined> {
  const lineage = await pin.lineage(events, tombstones)
  if (lineage === null) return undefined
  const { link, tombstone, lost } = lineage
  return { ...(link && { link: hex(link) }), ...(tombstone && { tombstone }), lost }
}
