// Waits until every thread of the engine is blocked, so that a step has had all its effects before the next begins.
// Linux shows the system call in which each thread is, so the engine needs no code for this.
import { closeSync, openSync, readdirSync, readSync } from 'node:fs'

const TASKS = '/proc/self/task'
/** A thread in any other system call, such as a sleep, will continue by itself. */
const FUTEX = process.arch === 'arm64' ? '98 ' : '202 '
const TIMEOUT_MS = 60_000
const MAIN = `${process.pid}`

const helpersOfNode = new Set(readdirSync(TASKS).filter((id) => id !== MAIN))
const descriptors = new Map<string, { syscall?: number; stat?: number }>()
const text = Buffer.alloc(48)
const pause = new Int32Array(new SharedArrayBuffer(4))

const threads = (): string[] =>
  readdirSync(TASKS).filter((id) => id !== MAIN && !helpersOfNode.has(id))

/** Linux reuses the id of a thread that has ended, so one that was Node's may be the engine's next time. */
function forget(id: string): void {
  for (const file of Object.values(descriptors.get(id) ?? {})) closeSync(file)
  descriptors.delete(id)
  helpersOfNode.delete(id)
}

function read(id: string, file: 'syscall' | 'stat'): string {
  const own = descriptors.get(id) ?? {}
  descriptors.set(id, own)
  try {
    own[file] ??= openSync(`${TASKS}/${id}/${file}`, 'r')
    return text.toString('latin1', 0, readSync(own[file], text, 0, text.length, 0))
  } catch {
    // The thread is ending, or has ended.
    forget(id)
    return ''
  }
}

/** The thread that unmaps closed files polls for as long as a read waits for the bucket, so its sleep counts too. */
const isWaiting = (id: string): boolean =>
  read(id, 'syscall').startsWith(FUTEX) || read(id, 'stat').includes('(tetralog-free)')
/** A thread that has been woken still shows its system call until its processor takes it, but its state has changed. */
const isAsleep = (id: string): boolean => read(id, 'stat').includes(') S ')
/**
 * A thread of V8 that compiles can hold a lock of the allocator, and a thread of the engine that waits for it looks idle. A
 * helper that has ended counts once too, because the listing may have left out a new thread with its id.
 */
const isBusy = (id: string): boolean => /^$|\) [RD] /.test(read(id, 'stat'))

/**
 * One look is not enough: a thread can wake one that has been looked at, and block before its own turn comes. It then
 * has switched context, or has ended.
 */
function isSettled(): boolean {
  const switches = process.resourceUsage().voluntaryContextSwitches
  const ids = threads()
  for (const id of descriptors.keys()) if (!ids.includes(id) && !helpersOfNode.has(id)) forget(id)
  return (
    ids.every(isWaiting) &&
    !helpersOfNode.values().some(isBusy) &&
    ids.every(isAsleep) &&
    process.resourceUsage().voluntaryContextSwitches === switches &&
    // A listing can miss threads if one ends during it.
    `${threads()}` === `${ids}`
  )
}

/** A thread also looks idle during a short timed wait, so a caller that knows of unfinished work passes `isDone`. */
export function settle(isDone = () => true): void {
  for (const until = performance.now() + TIMEOUT_MS; !(isDone() && isSettled());) {
    if (performance.now() > until) throw new Error("The engine's threads never become idle.")
    Atomics.wait(pause, 0, 0, 0.02)
  }
}
