// Loads the native addon: the one beside this file, or else the one in the package for this platform.
import { dirname, isAbsolute, join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** Must equal the addon's version, because the interface between the two can change with any release. */
const VERSION = '0.5.0'

const supported = 'Linux and macOS (x64, arm64) and Windows (x64)'

const CLIENT_ADVICE =
  "Where no addon can load, connect to a server with 'tetralog/client', which needs only fetch."

function addonError(message, cause) {
  return Object.assign(new Error(message, { cause }), { code: 'ERR_ADDON' })
}

/** Whether Node.js is linked with musl. Asking `process.report` would take 20 ms. */
function isMusl() {
  try {
    return process.getBuiltinModule('node:fs').readFileSync('/proc/self/maps').includes('/ld-musl-')
  } catch {
    // This only decides the order: both addons are tried anyway.
    return false
  }
}

/** Returns the suffixes of the addon names that may fit this system, best first. */
function abiSuffixes() {
  if (process.platform === 'win32') return ['-msvc']
  if (process.platform !== 'linux') return ['']
  // With a glibc compatibility layer, musl can load the glibc addon too.
  return isMusl() ? ['-musl', '-gnu'] : ['-gnu', '-musl']
}

function load() {
  // In a CommonJS bundle, this file has a `__filename` but no URL. `node -e` sets a global one that is not a path.
  const isBundled = typeof __filename === 'string' && isAbsolute(__filename)
  // webpack rewrites calls of an imported createRequire(), which would break this one.
  const { createRequire } = process.getBuiltinModule('node:module')
  const require = createRequire(isBundled ? __filename : import.meta.url)
  if (process.env.TETRALOG_ADDON) return require(process.env.TETRALOG_ADDON)

  // A bundle leaves the addon where it is installed, and with pnpm, only the installed package can find the addon's package.
  const requireInstalled = (specifier) =>
    createRequire(require.resolve('tetralog/package.json'))(specifier)
  const platform = `${process.platform}-${process.arch}`
  let cause
  for (const name of abiSuffixes().map((suffix) => platform + suffix)) {
    for (const attempt of [require, requireInstalled]) {
      for (const specifier of [`./tetralog.${name}.node`, `@tetralog/tetralog-${name}`]) {
        try {
          return attempt(specifier)
        } catch (error) {
          if (error.code !== 'MODULE_NOT_FOUND') cause ??= error
        }
      }
    }
  }
  if (cause)
    throw addonError(
      `Tetralog's addon for ${platform} does not load: ${cause.message}\n${CLIENT_ADVICE}`,
      cause,
    )
  throw addonError(
    `Tetralog has no addon for ${platform} here. There are addons for ${supported}. If this is one of them, ` +
      'install tetralog on this machine, with optional dependencies; a bundle needs it installed too, or the ' +
      'addon (tetralog.*.node) beside it. From a clone of the repository, run "npm run build". ' +
      CLIENT_ADVICE,
  )
}

/**
 * Never called. It lists the files that are loaded at run time, for tools that trace a deployment's files, such as
 * Next.js.
 */
export function runtimeFiles(ending) {
  try {
    // Turbopack copies the files below without following their imports, so it needs the name of this optional package.
    require.resolve(
      /* webpackIgnore: true */ /* turbopackIgnore: false */ '@aws-sdk/credential-provider-node',
    )
  } catch {
    // This block tells tracers that the package may be missing.
  }
  const folder = dirname(fileURLToPath(import.meta.url))
  return [
    join(folder, `tetralog.${ending}.node`),
    join(folder, `../@tetralog/tetralog-${process.platform}-${process.arch}${ending}/package.json`),
    join(
      folder,
      `../@tetralog/tetralog-${process.platform}-${process.arch}${ending}/tetralog.${ending}.node`,
    ),
    join(folder, 'dist/src/open/shared/writer-thread.js'),
    join(folder, 'dist/src/remote/shared/blocking-thread.js'),
    join(folder, 'dist/src/server/thread.js'),
    join(folder, 'dist/src/bucket/store/thread.js'),
    join(folder, 'dist/chunks'),
    join(folder, 'console'),
  ]
}

// Bun and Deno report a version of Node.js too, which says little about what they have.
const { node, bun, deno } = process.versions
if (!bun && !deno && Number.parseInt(node, 10) < 26) {
  const message = `Tetralog needs Node.js 26 or newer, but this is ${node}: upgrade Node.js, or connect to a server with 'tetralog/client'.`
  throw Object.assign(new Error(message), { code: 'ERR_DEPENDENCY' })
}

const addon = load()
if (addon.version() !== VERSION) {
  throw addonError(
    `Tetralog is version ${VERSION}, but its addon is ${addon.version()}: install tetralog again, so that both ` +
      'have the same version. In a clone of the repository, run "npm run build".',
  )
}

// biome-ignore lint/style/noDefaultExport: the names of an addon are known only when it is loaded.
export default addon
