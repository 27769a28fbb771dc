// The store as the backup sees it: its files at one moment.
import { dateNow } from '../base/platform.js'
import type { NativeStore } from '../native/binding.js'
import type { NativePin } from '../native/pin.js'
import type { Point } from './format.js'
import { hex } from './work.js'

export type Engine = Pick<NativeStore, 'pin' | 'fence'>

export interface LocalFile {
  readonly name: string
  readonly salt: string
  /** That of a sealed segment may lack the seal. */
  readonly length: number
  readonly isSealed: boolean
  readonly isCompressed: boolean
}

type Lineage = Pick<Point, 'link' | 'tombstone' | 'lost'>

/** Its files keep their disk space until it is released. */
export class Moment {
  readonly pin: NativePin
  readonly point: Point

  private constructor(pin: NativePin, point: Point) {
    this.pin = pin
    this.point = point
  }

  static async of(engine: Engine, store: string): Promise<Moment> {
    const pin = await engine.pin()
    try {
      const [at, tombstones, { log, state, current }] = [dateNow(), pin.tombstones(), pin.point()]
      return new Moment(pin, {
        store,
        at,
        log: { events: log.events, manifest: hex(log.manifest) },
        ...(state &&
          current && {
            state: { events: state.events, manifest: hex(state.manifest), current: hex(current) },
          }),
        tombstones,
        ...((await lineageOf(pin, log.events, tombstones)) as Lineage),
      })
    } catch (error) {
      pin.release()
      throw error
    }
  }

  /** Returns the files from a name on. Those of the state log come last. */
  files(from = ''): LocalFile[] {
    return this.pin.files(from).map((file) => ({ ...file, salt: hex(file.salt) }))
  }

  /** Whether the log has all events and tombstones of a point, and has lost none of them since. */
  async contains(point: Point): Promise<boolean> {
    const own = await lineageOf(this.pin, point.log.events, point.tombstones)
    return (
      own !== undefined &&
      own.link === point.link &&
      own.tombstone === point.tombstone &&
      own.lost <= point.lost
    )
  }

  /** Whether the state log has come at least as far as that of a point. */
  hasValuesOf({ state: other }: Point): boolean {
    const { state: own } = this.point
    if (other === undefined || own === undefined) return other === undefined
    // The number of the state log is at byte 32 of `CURRENT`.
    const numberOf = (current: string): number => Buffer.from(current, 'hex').readUIntLE(32, 6)
    return (numberOf(own.current) - numberOf(other.current) || own.events - other.events) >= 0
  }

  async fingerprint(name: string, offset: number): Promise<string | undefined> {
    const bytes = await this.pin.fingerprint(name, offset)
    return bytes === null ? undefined : hex(bytes)
  }

  release(): void {
    this.pin.release()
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
