// Replaces node:fs/promises and files/file-sync.ts for the product. Each call is a step, and works on the real files.
import * as fs from 'node:fs'
import { latency, note, sleep } from '../scheduler.js'

const inStep =
  <A extends unknown[], R>(name: string, call: (...args: A) => R) =>
  async (...args: A): Promise<R> => {
    await sleep(latency('file'))
    note(`file ${name}`)
    return call(...args)
  }

export const chmod = inStep('chmod', fs.chmodSync)
export const chown = inStep('chown', fs.chownSync)
export const lstat = inStep('lstat', fs.lstatSync)
export const mkdir = inStep('mkdir', fs.mkdirSync)
export const mkdtemp = inStep('mkdtemp', fs.mkdtempSync)
export const opendir = inStep('opendir', fs.opendirSync)
export const readdir = inStep('readdir', fs.readdirSync)
export const realpath = inStep('realpath', fs.realpathSync)
export const rename = inStep('rename', fs.renameSync)
export const rm = inStep('rm', fs.rmSync)
export const rmdir = inStep('rmdir', fs.rmdirSync)
export const stat = inStep('stat', fs.statSync)
/** The real figure would differ from run to run. */
export const statfs = inStep('statfs', () => ({ bavail: 2 ** 20, bsize: 4096 }))
export const unlink = inStep('unlink', fs.unlinkSync)
export const writeFile = inStep('writeFile', fs.writeFileSync)

export async function syncFile() {}
export async function syncData() {}

/** The result holds no descriptor, which a killed process would never close. */
export const open = inStep('open', (path: string, flags: string | number) => {
  fs.closeSync(fs.openSync(path, flags))
  let rest = fs.statSync(path).isFile() ? fs.readFileSync(path) : Buffer.alloc(0)
  return {
    async read(buffer: Uint8Array) {
      const bytesRead = rest.copy(buffer)
      rest = rest.subarray(bytesRead)
      return { bytesRead }
    },
    write: inStep('write', (text: string) => fs.appendFileSync(path, text)),
    // The id of a node depends on an inode.
    stat: async () => ({ ino: 1n }),
    async chown() {},
    async chmod() {},
    async close() {},
  }
})
