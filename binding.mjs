// Loads the native addon: the one beside this file, or else that of the package for this platform.
import { dirname, isAbsolute, join } from 'node:path'
import { fileURLToPath } from 'node:url'

/** Has to be the addon's too: the two speak a language that only they know. */
const VERSION = '0.1.0'

const supported = 'Linux and macOS (x64, arm64) and Windows (x64)'

const CLIENT =
  "Where no addon can load, connect to a server with 'tetralog/client', which needs only fetch."

function failure(message, cause) {
  return Object.assign(new Error(message, { cause }), { code: 'ERR_ADDON' })
}

/** Whether Node.js runs with musl. `process.report` would take 20 ms to tell. */
function isMusl() {
  try {
    return process.getBuiltinModule('node:fs').readFileSync('/proc/self/maps').includes('/ld-musl-')
  } catch {
    // Both addons are tried in any case.
    return false
  }
}

/** Gives the endings of the addons' names that may fit this system, the best first. */
function endings() {
  if (process.platform === 'win32') return ['-msvc']
  if (process.platform !== 'linux') return ['']
  // With a layer for glibc, musl loads the other addon too.
  return isMusl() ? ['-musl', '-gnu'] : ['-gnu', '-musl']
}

function load() {
  // Bundled as CommonJS, this file has a name, but no URL. `node -e` and the like set a global name that is no path.
  const isBundled = typeof __filename === 'string' && isAbsolute(__filename)
  // webpack looks for calls of an imported createRequire(), and breaks this one.
  const { createRequire } = process.getBuiltinModule('node:module')
  const require = createRequire(isBundled ? __filename : import.meta.url)
  if (process.env.TETRALOG_ADDON) return require(process.env.TETRALOG_ADDON)

  const platform = `${process.platform}-${process.arch}`
  let cause
  for (const kind of endings()) {
    const name = `tetralog.${platform}${kind}.node`
    // The last one is for bundles: their addon stays where the package is installed.
    for (const place of [`./${name}`, `tetralog-${platform}${kind}`, `tetralog/${name}`]) {
      try {
        return require(place)
      } catch (error) {
        if (!/^(MODULE_NOT_FOUND|ERR_PACKAGE_PATH_NOT_EXPORTED)$/.test(error.code)) cause ??= error
      }
    }
  }
  if (cause)
    throw failure(
      `Tetralog's addon for ${platform} does not load: ${cause.message}\n${CLIENT}`,
      cause,
    )
  throw failure(
    `Tetralog has no addon for ${platform} here. There are addons for ${supported}. If this is one of them, ` +
      'install tetralog on this machine, with optional dependencies; a bundle needs it installed too, or the ' +
      'addon (tetralog.*.node) beside it. From a clone of the repository, run "npm run build". ' +
      CLIENT,
  )
}

/** Nothing calls this. It shows tools that trace the files of a deployment, as Next.js does, those that are found at run time. */
export function runtimeFiles(ending) {
  const folder = dirname(fileURLToPath(import.meta.url))
  return [
    join(folder, `tetralog.${ending}.node`),
    join(folder, `../tetralog-${process.platform}-${process.arch}${ending}/package.json`),
    join(
      folder,
      `../tetralog-${process.platform}-${process.arch}${ending}/tetralog.${ending}.node`,
    ),
    join(folder, 'dist/src/open/shared/writer-thread.js'),
    join(folder, 'dist/src/open/shared/blocking-thread.js'),
    join(folder, 'dist/src/server/thread.js'),
    join(folder, 'dist/src/open/bucket/thread.js'),
    join(folder, 'console'),
  ]
}

const addon = load()
if (addon.version() !== VERSION) {
  throw failure(
    `Tetralog is version ${VERSION}, but its addon is ${addon.version()}: install tetralog again, so that both ` +
      'are of one version. In a clone of the repository, run "npm run build".',
  )
}

// biome-ignore lint/style/noDefaultExport: the names of an addon are known only when it is loaded.
export default addon
