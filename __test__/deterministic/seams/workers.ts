// Replaces src/threads/starting.ts. A bucket's thread is a process of its own, which dies with its parent.
import { EventEmitter } from 'node:events'
import type { BucketLocation } from '../../../src/bucket/location.js'
import { BucketService } from '../../../src/bucket/store/service.js'
import { Lane, latency, Process, schedule, sim } from '../scheduler.js'

/** A real set would keep killed processes in memory, because their threads never report an exit. */
export const childThreads = { add() {}, delete() {} }

function postingTo(process: Process, port: EventEmitter) {
  const lane = new Lane()
  return (message: unknown): void => {
    const copy = structuredClone(message)
    schedule(process, latency('message'), 'message', () => port.emit('message', copy), lane)
  }
}

export function startThread(name: string, location: BucketLocation) {
  if (name !== 'bucket') throw new Error(`The thread '${name}' is not simulated.`)
  const parent = sim.current
  const thread = new Process(`${parent.name}+`, parent.skewMs)
  const [outer, inner] = [new EventEmitter(), new EventEmitter()]
  const port = Object.assign(inner, { postMessage: postingTo(parent, outer) })
  parent.onKill(() => thread.kill())
  schedule(thread, 0, 'start', () => new BucketService(port, location))
  return Object.assign(outer, {
    postMessage: postingTo(thread, inner),
    ref() {},
    unref() {},
    async terminate() {
      thread.kill()
      outer.emit('exit')
    },
  })
}

export function terminateAtExit(): void {}
