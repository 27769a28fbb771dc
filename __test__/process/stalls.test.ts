// What the operating system denies a process is listed for as long as it lasts.
import { execFileSync, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test, vi } from 'vitest'
import { start } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

vi.setConfig({ testTimeout: 90_000 })

const UNTIL = `
  import { setTimeout } from 'node:timers/promises'
  process.removeAllListeners('warning')
  async function printWhen(store, isListed) {
    let problems
    while ((problems = await store.problems()).length > 0 !== isListed) await setTimeout(50)
    console.log(JSON.stringify(problems.map(({ code }) => code)))
  }`

/** Runs a program with a C library that replaces a system call. The file FAULT is its switch. */
async function runWith(replacement: string, program: string): Promise<string[]> {
  const folder = temporaryFolder()
  const fault = JSON.stringify(join(folder, 'FAULT'))
  const includes = ['errno.h', 'sys/syscall.h', 'unistd.h'].map((name) => `#include <${name}>\n`)
  writeFileSync(
    join(folder, 'fault.c'),
    `${includes.join('')}#define FAULT ${fault}\n${replacement}\n`,
  )
  execFileSync('cc', ['-shared', '-fPIC', '-o', 'fault.so', 'fault.c'], { cwd: folder })
  const source = `import { rmSync, writeFileSync } from 'node:fs'\nconst FAULT = ${fault}\n${UNTIL}\n${program}`
  const env = { LD_PRELOAD: join(folder, 'fault.so') }
  const ended = await start(source, [join(folder, 'data')], [], 60_000, env).ended
  expect(ended).toMatchObject({ code: 0, stderr: '' })
  return ended.stdout.trim().split('\n')
}

test.runIf(process.platform === 'linux')(
  'a sync that does not return, with no append behind it',
  { tags: 'slow' },
  async () => {
    const lines = await runWith(
      'int fdatasync(int file) { while (access(FAULT, F_OK) == 0) usleep(20000); return syscall(SYS_fdatasync, file); }',
      `const store = await Store.open(process.argv[1])
     await store.append({ entity: 'order:1', fact: 'placed' })
     writeFileSync(FAULT, '')
     const appended = store.append({ entity: 'order:2', fact: 'placed' })
     await printWhen(store, true)
     rmSync(FAULT)
     await appended
     await printWhen(store, false)
     await store.close()`,
    )
    expect(lines).toEqual(['["WRITER_FAILING"]', '[]'])
  },
)

test.runIf(spawnSync('prlimit', ['--version']).status === 0)(
  'a server that has no file descriptors left',
  { tags: 'slow' },
  async () => {
    const program = `${UNTIL}
    import { execFileSync } from 'node:child_process'
    import { closeSync, openSync } from 'node:fs'
    const store = await Store.open(process.argv[1])
    const server = await store.serve({ port: 0 })
    execFileSync('prlimit', ['--nofile=256', '--pid', String(process.pid)])
    await printWhen(store, false)
    const files = []
    const filling = setInterval(() => {
      try {
        for (;;) files.push(openSync('/dev/null'))
      } catch {}
    }, 10)
    await printWhen(store, true)
    clearInterval(filling)
    for (const file of files) closeSync(file)
    await printWhen(store, false)
    await server.close()
    await store.close()`
    const ended = await start(program, [temporaryFolder()], [], 60_000).ended
    expect(ended).toMatchObject({ code: 0, stdout: '[]\n["SERVER_FAILING"]\n[]\n' })
  },
)
