// Addons that would not load on their system are refused. The files are synthetic, except this machine's addon.
import { createHash } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { describe, expect, test } from 'vitest'
import { root } from '../run.mjs'
import { checkAddon } from './check.mjs'
import { addonOf, ownPlatform, platforms } from './list.mjs'

const ENTRY = 'napi_register_module_v1'

const check = (name, file) =>
  checkAddon(
    platforms.find((platform) => platform.name === name),
    file,
  )

/** Returns a copy of a file in which every occurrence of a text is replaced by another of the same length. */
function changed(file, text, other) {
  expect(file.includes(text)).toBe(true)
  return Buffer.from(file.toString('latin1').replaceAll(text, other), 'latin1')
}

describe.runIf(ownPlatform() === 'linux-x64-gnu')('Linux', () => {
  const name = 'linux-x64-gnu'
  /** Returns this machine's addon as if it were stripped, by clearing the section type of its symbol table. */
  function addon() {
    const file = readFileSync(`${root}${addonOf({ name })}`)
    for (let nth = 0; nth < file.readUInt16LE(60); nth++) {
      const type = typeOfSection(file, nth)
      if (file.readUInt32LE(type) === 2) file.writeUInt32LE(0, type)
    }
    return file
  }
  const typeOfSection = (file, nth) => Number(file.readBigUInt64LE(40)) + nth * 64 + 4

  test("this machine's addon passes", () => {
    expect(check(name, addon())).toMatch(/^needs glibc 2\.\d+$/)
  })

  test.each([
    ['needs glibc 2.34, and Node.js only 2.28', 'GLIBC_2.2.5', 'GLIBC_2.34\0'],
    ['needs libz.so.6', 'libc.so.6', 'libz.so.6'],
    ['is not a Node.js addon', ENTRY, ENTRY.toUpperCase()],
    ['is not a Linux library', '\x7fELF', '\x7fFLE'],
  ])('an addon that %s is refused', (fault, text, other) => {
    expect(() => check(name, changed(addon(), text, other))).toThrow(fault)
  })

  test('an addon with symbols is refused', () => {
    const file = addon()
    file.writeUInt32LE(2, typeOfSection(file, 1))
    expect(() => check(name, file)).toThrow('is not stripped')
  })

  test('an addon of another processor or C library is refused', () => {
    expect(() => check('linux-arm64-gnu', addon())).toThrow('is not for arm64')
    expect(() => check('linux-x64-musl', addon())).toThrow(/^needs \S+\.so\.\d$/)
  })
})

describe('macOS', () => {
  const PAGE = 4096
  const CODE_BYTES = 2 * PAGE + 1000

  function words(order, ...numbers) {
    const bytes = Buffer.alloc(4 * numbers.length)
    for (const [nth, number] of numbers.entries()) bytes[`writeUInt32${order}`](number, 4 * nth)
    return bytes
  }

  /** An index with one entry, a directory of the code, and the hash of each page. */
  function signatureOf(code) {
    const hashes = [0, 1, 2].map((page) =>
      createHash('sha256')
        .update(code.subarray(page * PAGE, (page + 1) * PAGE))
        .digest(),
    )
    const index = words('BE', 0xfade0cc0, 160, 1, 0, 20)
    const directory = words(
      'BE',
      0xfade0c02,
      140,
      0x20001,
      2,
      44,
      0,
      0,
      3,
      code.length,
      0x2002000c,
      0,
    )
    return Buffer.concat([index, directory, ...hashes])
  }

  function machO({
    processor = 0x0100000c,
    macOS = 0x0d0500,
    library = '/usr/lib/libSystem.B.dylib',
    localSymbols = 1,
    isSigned = true,
  } = {}) {
    const commands = [
      words('LE', 0x32, 24, 1, macOS, macOS, 0),
      words('LE', 0x0b, 16, 0, localSymbols),
      Buffer.concat([words('LE', 0x0c, 88, 24, 0, 0, 0), Buffer.from(library)], 88),
      ...(isSigned ? [words('LE', 0x1d, 16, CODE_BYTES, 160)] : []),
    ]
    const header = words('LE', 0xfeedfacf, processor, 0, 6, commands.length, 0, 0, 0)
    const code = Buffer.concat([header, ...commands, Buffer.from(ENTRY)], CODE_BYTES)
    return isSigned ? Buffer.concat([code, signatureOf(code)]) : code
  }

  test('a signed addon passes, and for x64 one without a signature', () => {
    expect(check('darwin-arm64', machO())).toBe('needs macOS 13.5, its signature fits all 3 pages')
    const unsigned = machO({ processor: 0x01000007, isSigned: false })
    expect(check('darwin-x64', unsigned)).toBe('needs macOS 13.5')
  })

  test.each([
    ['is not for arm64', { processor: 0x01000007 }],
    ['needs macOS 13.6, and Node.js only 13.5', { macOS: 0x0d0600 }],
    ['needs /opt/lib/libiconv.dylib', { library: '/opt/lib/libiconv.dylib' }],
    ['is not stripped', { localSymbols: 5000 }],
    ['has no signature', { isSigned: false }],
  ])('an addon that %s is refused', (fault, options) => {
    expect(() => check('darwin-arm64', machO(options))).toThrow(fault)
  })

  test.each([
    ['does not fit page 0', PAGE - 1],
    ['does not fit page 1', PAGE],
    ['does not fit page 2', CODE_BYTES - 1],
    ['has lost its signature', CODE_BYTES],
    ['does not cover it', CODE_BYTES + 20 + 35],
  ])('a change after the signing is found: %s', (fault, offset) => {
    const file = machO()
    file[offset] ^= 1
    expect(() => check('darwin-arm64', file)).toThrow(fault)
  })
})

describe('Windows', () => {
  /** One section, which is at 512 in the file and at 4096 in memory, and has the names of the libraries. */
  function dll({ machine = 0x8664, symbols = 0, libraries = ['KERNEL32.dll', 'ntdll.dll'] } = {}) {
    const [header, section] = [64, 64 + 24 + 240]
    const file = Buffer.alloc(1024)
    file.write('MZ')
    file.writeUInt32LE(header, 60)
    file.writeUInt16LE(machine, header + 4)
    file.writeUInt16LE(1, header + 6)
    file.writeUInt32LE(symbols, header + 16)
    file.writeUInt16LE(240, header + 20)
    file.writeUInt32LE(4096, header + 144)
    file.writeUInt32LE(4096, section + 12)
    file.writeUInt32LE(512, section + 20)
    for (const [nth, library] of libraries.entries()) {
      file.writeUInt32LE(4096 + 128 + 32 * nth, 512 + 20 * nth + 12)
      file.write(library, 512 + 128 + 32 * nth)
    }
    file.write(ENTRY, 900)
    return file
  }

  test('an addon that needs only libraries of Windows passes', () => {
    expect(check('win32-x64-msvc', dll())).toBe('needs only libraries of Windows')
  })

  test.each([
    ['is not for x64', { machine: 0xaa64 }],
    ['is not stripped', { symbols: 7 }],
    ['needs libnode.dll', { libraries: ['KERNEL32.dll', 'libnode.dll'] }],
  ])('an addon that %s is refused', (fault, options) => {
    expect(() => check('win32-x64-msvc', dll(options))).toThrow(fault)
  })
})
