// The reactors of the Emmett releases that the adapter supports. The project installs 0.42.0, and later ones are imitated around
// it. To test a real one as well, set TETRALOG_EMMETT to the path of its main module.
import { pathToFileURL } from 'node:url'
import { reactor } from '@event-driven-io/emmett'

export type Reactor = typeof reactor

/** From 0.42.1 on, an error stops the processor and is returned. */
const stopping = ((options: Parameters<Reactor>[0]) => {
  let isStopped = false
  const { onClose, ...hooks } = options.hooks ?? {}
  const inner = reactor({ ...options, hooks })
  return {
    ...inner,
    get isActive() {
      return inner.isActive && !isStopped
    },
    async start(context: never) {
      if (!isStopped) return inner.start(context)
      isStopped = false
      // Unlike closing, stopping leaves the listener for signals in place.
      const listeners = process.listeners('SIGTERM')
      void inner.close(context)
      for (const left of listeners.filter((one) => !process.listeners('SIGTERM').includes(one)))
        process.on('SIGTERM', left)
      return inner.start(context)
    },
    async close(context: never) {
      await inner.close(context)
      await onClose?.(context)
    },
    async handle(...given: Parameters<typeof inner.handle>) {
      try {
        return await inner.handle(...given)
      } catch (error) {
        isStopped = true
        return { type: 'STOP', reason: 'Error during message processing', error }
      }
    },
  }
}) as Reactor

/** The checkpoints of 0.43 are strings, which the comparison in 0.42.0 takes too. */
const withStrings = ((options: Parameters<Reactor>[0]) =>
  Object.assign(stopping(options), { whenProcessed() {} })) as Reactor

export const RELEASES: [name: string, Reactor][] = [
  ['0.42.0', reactor],
  ['0.42.1', stopping],
  ['0.43', withStrings],
]

const other = process.env.TETRALOG_EMMETT
if (other) RELEASES.push([other, (await import(pathToFileURL(other).href)).reactor])
