import { describe } from 'vitest'
import { batchSize } from '../contenders/subjects.js'
import { callers } from '../measurements/append-callers.js'
import { appendBatch, appendEach, appending } from './appending.js'
import { measure } from './measure.js'
import { openEmpty } from './stores.js'

for (const durability of ['sync', 'none'] as const) {
  describe(`append(), durability '${durability}'`, () => {
    const open = () => openEmpty({ durability })
    measure('1 event', async () => appending(await open(), 1, appendBatch))
    measure(`${callers} concurrent appends`, async () =>
      appending(await open(), callers, appendEach),
    )
    measure(`a batch of ${batchSize}`, async () => appending(await open(), batchSize, appendBatch))
  })
}
