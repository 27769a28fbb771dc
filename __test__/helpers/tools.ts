// The programs and libraries of __test__/tools, which `npm ci --prefix __test__/tools` installs.
import { existsSync } from 'node:fs'
import { createRequire } from 'node:module'
import { fileURLToPath, pathToFileURL } from 'node:url'

const folder = new URL('../tools/', import.meta.url)

/** Tests that need them are skipped without, and have "(needs __test__/tools)" in their titles. */
export const hasTools = existsSync(new URL('node_modules/.package-lock.json', folder))

const { platform, arch } = process
const isArm = arch === 'arm64'

/** Each lies in the package for this platform. The launchers in node_modules/.bin would need install scripts. */
const PROGRAMS = {
  bun: `@oven/bun-${platform}-${isArm ? 'aarch64' : arch}/bin/bun`,
  deno: `@deno/${platform}-${arch}${platform === 'linux' ? '-glibc' : ''}/deno`,
  esbuild: `@esbuild/${platform}-${arch}/bin/esbuild`,
  workerd: `@cloudflare/workerd-${platform}-${isArm ? arch : '64'}/bin/workerd`,
}

/** Gives the path of an executable. */
export function toolProgram(name: keyof typeof PROGRAMS): string {
  return fileURLToPath(new URL(`node_modules/${PROGRAMS[name]}`, folder))
}

/** Gives the file URL of a library, for `import()`. */
export function toolModule(name: string): string {
  return pathToFileURL(createRequire(folder).resolve(name)).href
}
