import { onTestFinished } from 'vitest'
import { Relay } from './relay.js'

/** Starts a relay that is closed when the test ends. */
export async function relayTo(...args: Parameters<typeof Relay.to>): Promise<Relay> {
  const relay = await Relay.to(...args)
  onTestFinished(() => relay.close())
  return relay
}
