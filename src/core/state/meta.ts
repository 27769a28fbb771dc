// Implements `store.meta`, which keeps the application's small values as JSON in the state log.

import type { Meta } from '../../types/index.js'
import { jsonEncoder } from '../codec/json.js'
import type { StoreContext } from '../context.js'
import { withinNameLimit } from '../limits.js'
import { parseJson } from '../loop/platform.js'
import { whenCurrent } from '../read/current.js'
import { Listing } from '../read/listing.js'
import { readFields } from '../validate/options.js'
import { wellFormed } from '../validate/text.js'

export function metaOf({ session, state, order }: StoreContext): Meta {
  const encode = jsonEncoder()
  return {
    async get<T>(name: string): Promise<T | undefined> {
      const checked = wellFormed(name, 'name')
      const bytes = await whenCurrent(session, () => state.get('meta', checked))
      return bytes === undefined ? undefined : (decode(bytes) as T)
    },
    async set(name, value) {
      const bytes = value === undefined ? undefined : new Uint8Array(encode(value, 'value'))
      const checked = wellFormed(name, 'name')
      // An earlier release may have saved a longer name, which can still be read and removed.
      if (bytes !== undefined) withinNameLimit(checked, 'name')
      return order.run(
        () => state.setAccepted({ kind: 'meta', name: checked, value: bytes, dependsOn: -1 }),
        { batch: 'meta' },
      )
    },
    list(options) {
      const { prefix = '' } =
        options === undefined ? {} : readFields(options, 'options', ['prefix'])
      const start = wellFormed(prefix, 'options.prefix')
      return new Listing(session, 'values', async function* () {
        for await (const page of state.listAll('meta', start)) {
          yield page.map(({ name, value }) => ({ name, value: decode(value) }))
        }
      })
    },
  }
}

function decode(bytes: Uint8Array): unknown {
  return parseJson(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length).toString())
}
