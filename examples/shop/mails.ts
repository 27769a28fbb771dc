// A mail to the customer for each answer to an order.
import { mkdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Consumer, Store } from 'tetralog'
import type { ShopEvent } from './events.js'

/**
 * A handler runs at least once: after a kill, another worker does again what was not saved as done. So the mail service gets
 * the event's id as a key, by which it knows a repetition.
 */
export async function mailAnswers(store: Store<ShopEvent>, outbox: string): Promise<Consumer> {
  await mkdir(outbox, { recursive: true })
  return store.consume(
    'mails',
    { fact: ['confirmed', 'rejected'] },
    ({ id, entity, fact }) => send(outbox, id, `Your ${entity} is ${fact}.\n`),
    { from: 'start', distribute: true, leaseMs: 2000 },
  )
}

/** Substitutes for a mail service that takes an idempotency key. A mail is a file. */
async function send(outbox: string, key: string, text: string): Promise<void> {
  try {
    await writeFile(join(outbox, key), text, { flag: 'wx' })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== 'EEXIST') throw error
    console.log('The mail service has dropped a repetition.')
  }
}
