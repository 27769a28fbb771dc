// Random writes and scavenges, compared with a plain model of a KurrentDB stream. A scavenge must change nothing but $all.
import * as fc from 'fast-check'
import { expect, test } from 'vitest'
import { deleteHidden } from '../../src/cli/kurrent/scavenge.js'
import { cases } from '../helpers/seeded.js'
import { served } from '../server/servers.js'
import { bareClient, proposed } from './bare.js'

const step = fc.record({
  action: fc.constantFrom(
    ...([
      'append',
      'append',
      'append',
      'retry',
      '$tb',
      '$maxCount',
      'Delete',
      'scavenge',
      'scavenge',
      'Tombstone',
    ] as const),
  ),
  expected: fc.constantFrom(...(['any', 'none', 'exists', 'last', 'last', 'ahead'] as const)),
  count: fc.integer({ min: 1, max: 3 }),
})

class Model {
  last = -1
  metadata: { $tb?: number; $maxCount?: number } | undefined
  state: 'live' | 'deleted' | 'tombstoned' = 'live'
  scavengedBelow = 0

  get isKnown(): boolean {
    return this.last >= 0 || this.metadata !== undefined
  }

  get first(): number {
    if (this.state !== 'live') return this.last + 1
    const { $tb = 0, $maxCount = Number.POSITIVE_INFINITY } = this.metadata ?? {}
    return Math.min(Math.max($tb, this.last + 1 - $maxCount, this.scavengedBelow), this.last + 1)
  }

  refusal(expected: string): string | undefined {
    if (this.state === 'tombstoned' || (this.state === 'deleted' && expected === 'exists'))
      return 'stream-deleted'
    const isMet = {
      any: true,
      none: this.last < 0 || this.state === 'deleted',
      exists: this.isKnown,
      last: this.last >= 0,
    }[expected]
    return isMet ? undefined : 'wrong'
  }

  revive(): void {
    if (this.state === 'deleted') this.metadata = { ...this.metadata, $tb: this.last + 1 }
    this.state = 'live'
  }

  read(stream: string): string[] | string {
    if (this.state === 'tombstoned') return 'stream-deleted'
    if (this.state === 'deleted' || this.last < 0) return ['notFound']
    return Array.from(
      { length: this.last + 1 - this.first },
      (_, n) => `${this.first + n}@${stream}`,
    )
  }
}

test('a stream behaves like the model', { timeout: 120_000 * cases(1).numRuns }, async () => {
  const { url, store } = await served()
  const client = bareClient(url)
  let streams = 0
  const property = fc.property(fc.array(step, { minLength: 8, maxLength: 14 }), async (steps) => {
    const stream = `s-${streams++}`
    const model = new Model()
    let retry: (() => Promise<void>) | undefined
    for (const { action, expected, count } of steps) {
      const revision = { last: Math.max(model.last, 0), ahead: model.last + 1 }[expected as string]
      const options = revision === undefined ? { [expected]: true } : { revision }
      const refusal = model.refusal(expected)
      if (action === 'append') {
        const events = Array.from({ length: count }, () => proposed())
        const result = refusal ?? model.last + count
        const send = async () => expect(await client.append(stream, events, options)).toBe(result)
        await send()
        if (refusal !== undefined) continue
        model.revive()
        model.last += count
        retry = send
      } else if (action === 'retry') await retry?.()
      else if (action === 'scavenge') {
        await deleteHidden(store, false, new AbortController().signal)
        model.scavengedBelow = model.first
        expect(await store.stream(stream).count()).toBe(model.last + 1 - model.first)
      } else if (action === 'Delete' || action === 'Tombstone') {
        const result = refusal ?? (action === 'Delete' && !model.isKnown ? 'wrong' : 'OK')
        expect(await client.remove(action, stream, options)).toMatch(result)
        if (result !== 'OK') continue
        model.state = action === 'Delete' ? 'deleted' : 'tombstoned'
        model.metadata = {}
        if (action === 'Tombstone') retry = undefined
      } else {
        const result = await client.append(`$$${stream}`, [
          proposed('$metadata', `{"${action}":${count}}`),
        ])
        expect(result).toEqual(model.refusal('any') ?? expect.any(Number))
        if (model.state === 'tombstoned') continue
        model.metadata = { [action]: count }
        model.revive()
        retry = undefined
      }
      expect(await client.read(stream)).toEqual(model.read(stream))
    }
  })
  await fc.assert(property, cases(30))
})
