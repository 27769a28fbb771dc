// A store whose damage a read from the end meets only after its response has begun.
import type { Store } from '../../index.js'
import { overwrite } from '../helpers/damage.js'
import { openStore, temporaryFolder } from '../helpers/stores.js'

const SEGMENT_BYTES = 1 << 20

/** The event at position 1 is damaged, in a closed segment. Three events follow it. */
export async function damagedStore(): Promise<Store> {
  const path = temporaryFolder()
  const store = await openStore(path, { segmentMaxBytes: SEGMENT_BYTES })
  for (const payload of ['first', 'to be damaged', 'x'.repeat(SEGMENT_BYTES), 'later', 'last'])
    await store.append({ entity: 'e', fact: 'f', payload })
  await store.close()
  overwrite(path, 'to be damaged')
  return openStore(path)
}
