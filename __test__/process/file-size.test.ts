import { expect, test } from 'vitest'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

// A write past the limit gives EFBIG, and the signal SIGXFSZ, which ends processes that do not expect it.
const PROGRAM = `
  import { execFileSync } from 'node:child_process'
  const allow = (bytes) =>
    execFileSync('prlimit', ['--pid', String(process.pid), '--fsize=' + bytes + ':unlimited'])
  const store = await Store.open(process.argv[1])
  const append = (bytes) => store.append({ entity: 'e', fact: 'f', payload: Buffer.alloc(bytes) })
  allow(1 << 20)
  let appended = 0
  for (; appended < 50; appended++) await append(100_000)
  const refused = await append(2_000_000).catch((error) => error)
  const read = (await store.stream('e').toArray()).length
  const codes = async () => (await store.problems()).map(({ code }) => code)
  const problems = [await codes()]
  allow('unlimited')
  problems.push(await codes())
  await append(2_000_000)
  await store.close()
  const again = await Store.open(process.argv[1])
  const { ok, events } = await again.verify()
  await again.close()
  const { code, written } = refused
  console.log(JSON.stringify({ code, written, problems, missing: appended - read, ok, more: events - appended }))
`

test.runIf(process.platform === 'linux')(
  'at a limit on the size of files, only appends that do not fit are refused, until the limit is raised',
  async () => {
    const ended = await run(PROGRAM, [temporaryFolder()])
    expect(ended).toMatchObject({ code: 0, stderr: '' })
    const refused = { code: 'ERR_DISK_FULL', written: false, problems: [['WRITER_FAILING'], []] }
    expect(JSON.parse(ended.stdout)).toEqual({ ...refused, missing: 0, ok: true, more: 1 })
  },
)
