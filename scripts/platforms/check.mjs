// @ts-check
// Cross-compiled addons cannot be loaded on the machine that builds them. This module parses their ELF, Mach-O or PE
// headers instead, and checks that they need nothing that the target system may lack.
import { createHash } from 'node:crypto'
import { isOlder } from '../toolchain.mjs'
import { GLIBC, MACOS } from './list.mjs'

/** @import { Platform } from './list.mjs' */

/**
 * Checks an addon, and returns a short description of its requirements. Throws at the first problem.
 *
 * @param {Platform} platform
 * @param {Buffer} file
 */
export function checkAddon(platform, file) {
  const found = { linux: checkElf, darwin: checkMachO, win32: checkPe }[platform.os](platform, file)
  must(file.includes('napi_register_module_v1'), 'is not a Node.js addon')
  return found
}

/** @type {(holds: boolean, fault: string) => asserts holds} */
function must(holds, fault) {
  if (!holds) throw new Error(fault)
}

/** @type {(file: Buffer, at: number) => string} */
const textAt = (file, at) => file.toString('latin1', at, file.indexOf(0, at))

/** @type {(file: Buffer, at: number) => number} */
const u64 = (file, at) => Number(file.readBigUInt64LE(at))

/** @type {(count: number, first: number, step: number) => number[]} */
const offsets = (count, first, step) =>
  Array.from({ length: count }, (_, nth) => first + nth * step)

const ELF = { machines: { x64: 62, arm64: 183 }, symbols: 2, dynamic: 6, needed: 1 }
const GLIBC_PARTS = /^(lib(c|m|dl|rt|util|pthread|gcc_s)|ld-linux-[\w-]+)\.so\.\d$/

/** @type {(platform: Platform, file: Buffer) => string} */
function checkElf({ cpu, libc }, file) {
  must(file.toString('latin1', 0, 4) === '\x7fELF', 'is not a Linux library')
  must(file.readUInt16LE(18) === ELF.machines[cpu], `is not for ${cpu}`)
  const sections = offsets(file.readUInt16LE(60), u64(file, 40), 64).map((at) => ({
    type: file.readUInt32LE(at + 4),
    start: u64(file, at + 24),
    size: u64(file, at + 32),
    link: file.readUInt32LE(at + 40),
  }))
  must(!sections.some(({ type }) => type === ELF.symbols), 'is not stripped')
  const dynamic = sections.find(({ type }) => type === ELF.dynamic)
  const strings = dynamic && sections[dynamic.link]
  must(dynamic !== undefined && strings !== undefined, 'cannot be loaded')
  const libraries = offsets(dynamic.size / 16, dynamic.start, 16)
    .filter((at) => u64(file, at) === ELF.needed)
    .map((at) => textAt(file, strings.start + u64(file, at + 8)))
  const other = libraries.find(
    (name) => !(libc === 'gnu' ? GLIBC_PARTS.test(name) : name === 'libc.so'),
  )
  must(other === undefined, `needs ${other}`)
  if (libc === 'musl') return 'needs musl alone'
  const names = file.toString('latin1', strings.start, strings.start + strings.size)
  const versions = names.match(/(?<=GLIBC_)[\d.]+/g) ?? []
  const newest = versions.reduce((one, other) => (isOlder(one, other) ? other : one), '2')
  must(!isOlder(GLIBC, newest), `needs glibc ${newest}, and Node.js only ${GLIBC}`)
  return `needs glibc ${newest}`
}

const MACH_O = {
  magic: 0xfeedfacf,
  processors: { x64: 0x01000007, arm64: 0x0100000c },
  symbols: 0x0b,
  library: 0x0c,
  signature: 0x1d,
  version: 0x32,
}

/** @type {(platform: Platform, file: Buffer) => string} */
function checkMachO({ cpu }, file) {
  must(file.readUInt32LE(0) === MACH_O.magic, 'is not a macOS library')
  must(file.readUInt32LE(4) === MACH_O.processors[cpu], `is not for ${cpu}`)
  /** @type {Map<number, number[]>} */
  const commands = new Map()
  for (let left = file.readUInt32LE(16), at = 32; left > 0; left--) {
    const kind = file.readUInt32LE(at)
    commands.set(kind, [...(commands.get(kind) ?? []), at])
    at += file.readUInt32LE(at + 4)
  }
  for (const at of commands.get(MACH_O.library) ?? []) {
    const library = textAt(file, at + file.readUInt32LE(at + 8))
    must(library.startsWith('/usr/lib/'), `needs ${library}`)
  }
  const [symbols] = commands.get(MACH_O.symbols) ?? []
  // A linker keeps a local symbol of its own for each function of the system that is called.
  must(symbols === undefined || file.readUInt32LE(symbols + 12) < 1000, 'is not stripped')
  const [version] = commands.get(MACH_O.version) ?? []
  must(version !== undefined, 'does not say which macOS it needs')
  const oldest = `${file.readUInt16LE(version + 14)}.${file.readUInt8(version + 13)}`
  must(!isOlder(MACOS, oldest), `needs macOS ${oldest}, and Node.js only ${MACOS}`)
  const [signature] = commands.get(MACH_O.signature) ?? []
  if (signature === undefined) {
    must(cpu === 'x64', 'has no signature, which Macs with arm64 require')
    return `needs macOS ${oldest}`
  }
  const pages = checkSignature(file, file.readUInt32LE(signature + 8))
  return `needs macOS ${oldest}, its signature fits all ${pages} pages`
}

/**
 * Compares each page with its hash in the code signature that begins at `start`. Returns the number of pages.
 *
 * @type {(file: Buffer, start: number) => number}
 */
function checkSignature(file, start) {
  must(
    start + 20 <= file.length && file.readUInt32BE(start) === 0xfade0cc0,
    'has lost its signature',
  )
  const directory = start + file.readUInt32BE(start + 16)
  const hashes = directory + file.readUInt32BE(directory + 16)
  const pages = file.readUInt32BE(directory + 28)
  const pageBytes = 2 ** file.readUInt8(directory + 39)
  const isWhole =
    file.readUInt32BE(directory + 32) === start && pages === Math.ceil(start / pageBytes)
  must(isWhole, 'has a signature that does not cover it')
  for (let page = 0; page < pages; page++) {
    const bytes = file.subarray(page * pageBytes, Math.min((page + 1) * pageBytes, start))
    const hash = createHash('sha256').update(bytes).digest()
    const signed = file.subarray(hashes + page * hash.length, hashes + (page + 1) * hash.length)
    must(hash.equals(signed), `has a signature that does not fit page ${page}`)
  }
  return pages
}

const WINDOWS_PARTS =
  /^(api-ms-win-[\w-]+|kernel32|ntdll|advapi32|bcryptprimitives|msvcrt|userenv|ws2_32)\.dll$/i

/** @type {(platform: Platform, file: Buffer) => string} */
function checkPe({ cpu }, file) {
  must(file.toString('latin1', 0, 2) === 'MZ', 'is not a Windows library')
  const header = file.readUInt32LE(60)
  must(file.readUInt16LE(header + 4) === 0x8664, `is not for ${cpu}`)
  must(file.readUInt32LE(header + 16) === 0, 'is not stripped')
  const first = header + 24 + file.readUInt16LE(header + 20)
  const sections = offsets(file.readUInt16LE(header + 6), first, 40)
  /** @param {number} address */
  const inFile = (address) => {
    const section = sections.findLast((at) => file.readUInt32LE(at + 12) <= address) ?? first
    return address - file.readUInt32LE(section + 12) + file.readUInt32LE(section + 20)
  }
  for (
    let at = inFile(file.readUInt32LE(header + 144));
    file.readUInt32LE(at + 12) !== 0;
    at += 20
  ) {
    const library = textAt(file, inFile(file.readUInt32LE(at + 12)))
    must(WINDOWS_PARTS.test(library), `needs ${library}`)
  }
  return 'needs only libraries of Windows'
}
