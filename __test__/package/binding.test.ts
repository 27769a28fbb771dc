// The errors of an installation without an addon that fits.
import { isAscii } from 'node:buffer'
import { execFileSync } from 'node:child_process'
import {
  copyFileSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { expect, test } from 'vitest'
import { packageOf } from '../../scripts/platforms/list.mjs'
import { run } from '../helpers/child.js'
import { temporaryFolder } from '../helpers/stores.js'

const loader = fileURLToPath(new URL('../../binding.mjs', import.meta.url))

/** Loads a copy of the loader as if on another platform, and gives the error. */
async function errorOf(folder: string, platform: string, arch: string) {
  const url = pathToFileURL(join(folder, 'binding.mjs'))
  const ended = await run(
    `Object.defineProperty(process, 'platform', { value: '${platform}' })
    Object.defineProperty(process, 'arch', { value: '${arch}' })
    delete process.env.TETRALOG_ADDON
    await import('${url}').catch(({ code, message }) => console.log(code, message))`,
  )
  return ended.stdout
}

function copyOfLoader() {
  const folder = temporaryFolder()
  copyFileSync(loader, join(folder, 'binding.mjs'))
  return folder
}

test.each([
  ['freebsd', 'x64'],
  ['darwin', 'arm64'],
])('without an addon for %s-%s, the error says which systems have one', async (system, arch) => {
  const said = await errorOf(copyOfLoader(), system, arch)
  expect(said).toMatch(`ERR_ADDON Tetralog has no addon for ${system}-${arch} here.`)
  expect(said).toMatch('Linux and macOS (x64, arm64) and Windows (x64)')
  expect(said).toMatch("'tetralog/client'")
})

test('an addon that does not load gives the reason', async () => {
  const folder = copyOfLoader()
  writeFileSync(join(folder, 'tetralog.linux-x64-gnu.node'), 'cut')
  const said = await errorOf(folder, 'linux', 'x64')
  expect(said).toMatch(/^ERR_ADDON Tetralog's addon for linux-x64 does not load: ./)
  // Each system's loader has its own words.
  if (process.platform === 'linux') expect(said).toMatch(/^.*does not load: .*(short|invalid)/)
  expect(said).toMatch("'tetralog/client'")
})

test.each(['-e', '-p'])('the package can be tried out with node %s', (option) => {
  const program = `import('${pathToFileURL(loader)}').then((it) => console.log(it.default.version()))`
  const said = execFileSync(process.execPath, [option, program], { encoding: 'utf8' })
  expect(said).toMatch(/^\d+\.\d+\.\d+$/m)
})

test('an addon of another version is refused', async () => {
  const folder = copyOfLoader()
  const other = join(folder, 'node_modules', packageOf({ name: 'linux-x64-gnu' }))
  mkdirSync(other, { recursive: true })
  writeFileSync(join(other, 'index.js'), "exports.version = () => '9.9.9'")
  const said = await errorOf(folder, 'linux', 'x64')
  expect(said).toMatch(
    /^ERR_ADDON Tetralog is version .*, but its addon is 9\.9\.9: install tetralog/,
  )
})

test('a bundle finds an addon package that only the installed package can see, as with pnpm', async () => {
  const folder = copyOfLoader()
  const modules = join(folder, 'node_modules/.pnpm/tetralog/node_modules')
  const addon = join(modules, packageOf({ name: 'darwin-arm64' }))
  for (const place of [addon, join(modules, 'tetralog')]) mkdirSync(place, { recursive: true })
  copyFileSync(join(loader, '../package.json'), join(modules, 'tetralog/package.json'))
  symlinkSync(join(modules, 'tetralog'), join(folder, 'node_modules/tetralog'), 'junction')
  writeFileSync(join(addon, 'index.js'), "exports.version = () => '9.9.9'")
  expect(await errorOf(folder, 'darwin', 'arm64')).toMatch('its addon is 9.9.9')
})

/** Loads a copy of the loader on Linux, where Node.js names a C library's loader, and gives the addon that it has chosen. */
async function choiceOf(linker: string | undefined, addons: readonly string[]) {
  const folder = copyOfLoader()
  const { version } = JSON.parse(readFileSync(join(loader, '../package.json'), 'utf8'))
  for (const libc of addons) {
    const place = join(folder, 'node_modules', packageOf({ name: `linux-${process.arch}-${libc}` }))
    mkdirSync(place, { recursive: true })
    const source = `exports.version = () => '${version}'; exports.libc = '${libc}'`
    writeFileSync(join(place, 'index.js'), source)
  }
  const told = join(folder, 'told')
  if (linker !== undefined) writeFileSync(told, `7f00-7f10 r-xp 0 08:01 1 ${linker}\n`)
  const { stdout, stderr } = await run(
    `const fs = process.getBuiltinModule('node:fs')
    for (const name of ['openSync', 'readFileSync']) {
      const real = fs[name]
      fs[name] = (path, ...rest) => real(/^\\/proc\\/self/.test(path) ? process.argv[1] : path, ...rest)
    }
    Object.defineProperty(process, 'platform', { value: 'linux' })
    delete process.env.TETRALOG_ADDON
    console.log((await import('${pathToFileURL(join(folder, 'binding.mjs'))}')).default.libc)`,
    [told],
  )
  return `${stdout}${stderr}`.trim()
}

test.each([
  ['musl', '/lib/ld-musl-x86_64.so.1', ['gnu', 'musl']],
  ['gnu', '/lib64/ld-linux-x86-64.so.2', ['gnu', 'musl']],
  ['gnu', '/lib/ld-musl-aarch64.so.1', ['gnu']],
  ['musl', undefined, ['musl']],
])(
  'the addon for %s is chosen when Node.js is linked with %s, of %j',
  async (libc, linker, addons) => {
    expect(await choiceOf(linker, addons)).toBe(libc)
  },
)

test.runIf(process.platform === 'linux')(
  'the addon runs with the glibc that Node.js asks for',
  () => {
    const folder = fileURLToPath(new URL('../..', import.meta.url))
    const addon = readdirSync(folder).find((name) => /^tetralog\..*-gnu\.node$/.test(name)) ?? ''
    const needed = readFileSync(join(folder, addon), 'latin1').matchAll(/GLIBC_2\.(\d+)/g)
    const versions = [...needed].map(([, minor]) => Number(minor))
    expect(versions.length).toBeGreaterThan(0)
    expect(Math.max(...versions)).toBeLessThanOrEqual(28)
  },
)

test("the entry is one file beside the addon's loader, and gives bundlers no reason to make several", () => {
  const entry = readFileSync(join(loader, '../dist/index.js'), 'utf8')
  expect(entry.match(/^(import|export) .*from ["']\..*|await import\(["'].*/gm)).toEqual([
    'import native from "../binding.mjs";',
  ])
})

test('the entry is ASCII, so that its text takes one byte of memory for each character', () => {
  expect(isAscii(readFileSync(join(loader, '../dist/index.js')))).toBe(true)
})

test('the entry keeps an event, so that a garbage collection does not discard the code for reading', async () => {
  const ended = await run(
    `const joined = await import('${new URL('../../dist/index.js', import.meta.url)}')
    const store = await joined.Store.memory()
    await store.append({ entity: 'a', fact: 'f' })
    const { constructor } = Object.getPrototypeOf(await store.latest('a'))
    console.log(constructor.lasting instanceof constructor)
    await store.close()`,
  )
  expect(ended.stdout.trim()).toBe('true')
})
