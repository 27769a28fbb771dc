// The threads of this process, as Linux reports them.
import { readdirSync, readFileSync } from 'node:fs'

const folder = '/proc/self/task'

const beginnings = { writers: 'tetralog-writer', maintenance: 'tetralog-maint' } as const

/** Gives the groups of the present threads, by the threads' numbers. Threads without a group are left out. */
export function threadGroups(): Map<number, string> {
  const groups = new Map([[process.pid, 'JavaScript']])
  for (const id of readdirSync(folder)) {
    const name = nameOf(id)
    const group = Object.entries(beginnings).find(([, beginning]) => name.startsWith(beginning))
    if (group !== undefined) groups.set(Number(id), group[0])
  }
  return groups
}

/** Reads the name of a thread. It is empty if the thread has ended. */
function nameOf(id: string): string {
  try {
    return readFileSync(`${folder}/${id}/comm`, 'latin1')
  } catch {
    return ''
  }
}
