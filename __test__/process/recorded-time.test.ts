import { execFileSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

// Sets the clock of one process two hours ahead.
const AHEAD = `
  #define _GNU_SOURCE
  #include <dlfcn.h>
  #include <time.h>
  int clock_gettime(clockid_t id, struct timespec *time) {
    int (*real)(clockid_t, struct timespec *) = dlsym(RTLD_NEXT, "clock_gettime");
    int result = real(id, time);
    if (id == CLOCK_REALTIME) time->tv_sec += 7200;
    return result;
  }`

const PROGRAM = `
  const warnings = []
  process.on('warning', ({ name, code, message }) => warnings.push({ name, code, message }))
  const store = await Store.open(process.argv[1])
  for (let i = 0; i < 3; i++) await store.append({ entity: 'sensor', fact: 'measured' })
  store.appendSync({ entity: 'sensor', fact: 'measured' })
  const event = await store.latest('sensor')
  const codes = (await store.problems()).map(({ code }) => code)
  await store.close()
  const again = await Store.open(process.argv[1])
  await again.append({ entity: 'sensor', fact: 'measured' })
  await again.close()
  const times = {
    recordedAt: event.recordedAt.getTime(),
    clock: clock.toDate(event.clock).getTime(),
    id: Number.parseInt(event.id.replaceAll('-', '').slice(0, 12), 16),
  }
  const minutes = Object.entries(times).map(([name, ms]) => [name, Math.round((ms - Date.now()) / 60_000)])
  console.log(JSON.stringify({ minutes: Object.fromEntries(minutes), warnings, codes }))
`

test.runIf(process.platform === 'linux')(
  'when the clock was ahead and is right again, clocks and ids are too, and each opening lists recordedAt as a problem',
  async () => {
    const folder = temporaryFolder()
    writeFileSync(join(folder, 'ahead.c'), AHEAD)
    execFileSync('cc', ['-shared', '-fPIC', '-o', 'ahead.so', 'ahead.c', '-ldl'], { cwd: folder })
    const data = join(folder, 'data')
    const wrong = await run(PROGRAM, [data], [], undefined, {
      LD_PRELOAD: join(folder, 'ahead.so'),
    })
    expect(wrong).toMatchObject({ code: 0, stderr: '' })
    expect(JSON.parse(wrong.stdout).warnings).toEqual([])

    const ended = await run(PROGRAM, [data])
    expect(ended.code).toBe(0)
    const { minutes, warnings, codes } = JSON.parse(ended.stdout)
    expect(minutes).toEqual({ recordedAt: 120, clock: 0, id: 0 })
    expect(codes).toEqual(['RECORDED_AHEAD'])
    expect(warnings).toHaveLength(2)
    expect(warnings[0]).toMatchObject({ name: 'TetralogWarning', code: 'TETRALOG_PROBLEM' })
    expect(warnings[0].message).toContain(data)
  },
)
