import { expect, test } from 'vitest'
import { refuseDiscarding } from '../../../src/consumers/omissions.js'
import { pendingAt } from '../../../src/consumers/state/key.js'
import {
  type ConsumerRecord,
  encodeKey,
  keyRecordName,
} from '../../../src/consumers/state/records.js'
import type { StateLog } from '../../../src/core/state/state-log.js'
import { rejectedArgument } from '../../helpers/refusals.js'

test('a key that was lost to damage does not prevent a reset, but the keys beside it do', async () => {
  const state = {
    async *find() {
      yield [
        { name: keyRecordName('c', 'lost'), value: undefined },
        { name: keyRecordName('c', 'kept'), value: encodeKey(pendingAt(5), 'since') },
      ]
    },
  } as unknown as StateLog
  const resetAfter = (after: number) =>
    refuseDiscarding(state, 'c', { since: 'since' } as ConsumerRecord, after)
  await expect(resetAfter(4)).resolves.toBeUndefined()
  await rejectedArgument(() => resetAfter(5), 'options.from')
})
