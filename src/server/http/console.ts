// Serves the files of the web console, from the folder console/ of the package.
import { readdirSync, readFileSync } from 'node:fs'
import { dirname, extname, isAbsolute, join } from 'node:path'
import process from 'node:process'

export interface ConsoleFile {
  readonly body: Buffer
  readonly headers: Record<string, string>
}

const TYPES: Readonly<Record<string, string>> = {
  '.css': 'text/css; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.svg': 'image/svg+xml',
}

/** The content security policy allows only the server's own files, and forbids every API that turns a string into markup. */
const POLICY = [
  "default-src 'none'",
  "script-src 'self'",
  "style-src 'self'",
  "img-src 'self'",
  "connect-src 'self'",
  "base-uri 'none'",
  "form-action 'none'",
  "frame-ancestors 'none'",
  "require-trusted-types-for 'script'",
  "trusted-types 'none'",
].join('; ')

const MISSING = `The console is not here: its files are in the package tetralog, and a bundle does not include them.
Install tetralog where the bundle runs. The HTTP API works without it.
`

let files: ReadonlyMap<string, ConsoleFile> | undefined

/** Returns the file for `/` or `/console/…`. The path is only used as a map key, so it cannot reach other files on the disk. */
export function consoleFile(path: string): ConsoleFile | undefined {
  files ??= readFiles()
  return files.get(path)
}

/** Reads all files at once, so that an upgrade of the package under a running server does not mix two versions. */
function readFiles(): Map<string, ConsoleFile> {
  const folder = consoleFolder()
  if (folder === undefined) {
    return new Map([['/', fileOf(Buffer.from(MISSING), 'text/plain; charset=utf-8')]])
  }
  const page = readFileSync(join(folder, 'index.html'))
  const found = new Map([['/', fileOf(page, 'text/html; charset=utf-8')]])
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    const type = TYPES[extname(name)]
    if (type === undefined) continue
    const body = readFileSync(join(folder, name))
    found.set(`/console/${name.replaceAll('\\', '/')}`, fileOf(body, type))
  }
  return found
}

/**
 * Resolves the package by its name, which works from src/, from dist/, and from a bundle with the package installed beside it.
 */
function consoleFolder(): string | undefined {
  // As in binding.mjs: a CommonJS bundle has no URL, and webpack breaks an imported createRequire().
  const isBundled = typeof __filename === 'string' && isAbsolute(__filename)
  const { createRequire } = process.getBuiltinModule('node:module')
  const { resolve } = createRequire(isBundled ? __filename : import.meta.url)
  try {
    return join(dirname(resolve('tetralog/package.json')), 'console')
  } catch {
    return undefined
  }
}

function fileOf(body: Buffer, type: string): ConsoleFile {
  const headers = {
    'content-type': type,
    'content-security-policy': POLICY,
    'x-content-type-options': 'nosniff',
    'referrer-policy': 'same-origin',
    'cache-control': 'no-cache',
  }
  return { body, headers }
}
