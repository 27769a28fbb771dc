import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { onTestFinished } from 'vitest'

/** Collects the messages of a diagnostics channel until the test ends. */
export function messagesOf<T = unknown>(channel: string): T[] {
  const messages: T[] = []
  const listen = (message: unknown): void => void messages.push(message as T)
  subscribe(channel, listen)
  onTestFinished(() => void unsubscribe(channel, listen))
  return messages
}
