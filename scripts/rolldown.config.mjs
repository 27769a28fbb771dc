// @ts-check
// Bundles the compiled entry points in place, because Node.js loads a few files three times as fast as some two hundred.
import { readFileSync } from 'node:fs'
import { posix } from 'node:path'
import { root } from './run.mjs'
import { recordBundles } from './shipped.mjs'

/** @import { Plugin, RolldownOptions } from 'rolldown' */

/** The command and the worker threads. They share chunks, so that the package has their code once. */
const PROGRAMS = [
  'src/cli/main',
  'src/bucket/store/thread',
  'src/remote/shared/blocking-thread',
  'src/open/shared/writer-thread',
  'src/server/thread',
]

/** The public entries for Node.js beside the main one. They share chunks too. */
const EXTENSIONS = [
  'src/emmett/index',
  'src/cluster/journals/nats',
  'src/cluster/journals/postgres',
  'src/sql/index',
  'src/testing/index',
]

/**
 * A failover waits for the writer thread, and each file takes it milliseconds to load. So modules are grouped with their
 * imports: what it needs to take the lock, what it shares with the blocking thread, and what it needs to write.
 */
const WRITER_CHUNKS = [
  {
    name: 'locking',
    test: /[\\/](error-data|journal-proxy|discovery-file|addon.(binding|progress))\.js$/,
  },
  { name: 'joining', test: /shared.joining\.js$/ },
  { name: 'writing', test: /shared.writing\.js$/ },
]

/** @param {string} unit */
const escaped = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`

/**
 * V8 keeps the text of a module in memory, with two bytes for every character if one of them needs two. So a bundle gets
 * no comments, and only ASCII.
 *
 * @type {Plugin}
 */
const ASCII = {
  name: 'ascii',
  generateBundle(_, files) {
    for (const file of Object.values(files)) {
      if (file.type === 'chunk') file.code = file.code.replace(/[\u0080-\uffff]/g, escaped)
    }
  },
}

/** @type {Record<string, string>} */
const LOADERS = {
  '#binding': 'binding.mjs',
  '#peers/nats': 'peers/nats.cjs',
  '#peers/pg': 'peers/pg.cjs',
}
const PUBLIC = ['index', 'src/proof/index', ...EXTENSIONS].map((name) => `dist/${name}.js`)

/**
 * Leaves the loaders and the public entries in their own files, and imports them by relative paths. Under Yarn's
 * Plug'n'Play, an ES module that `require()` loads cannot resolve names.
 *
 * @type {Plugin}
 */
const OWN_FILES = {
  name: 'own-files',
  resolveId(specifier, importer) {
    if (importer === undefined) return null
    const imported = posix.join(importer.replaceAll('\\', '/'), '..', specifier)
    const file =
      LOADERS[specifier] ?? PUBLIC.find((entry) => imported === root.replaceAll('\\', '/') + entry)
    return file === undefined ? null : { id: `own:${file}`, external: true }
  },
  renderChunk: (code, { fileName }) =>
    code.replace(/(?<=")own:([^"]+)/g, (_, file) =>
      posix.relative(posix.dirname(`dist/${fileName}`), file).replace(/^(?!\.)/, './'),
    ),
}

/** These settings keep ws from looking for two addons that Tetralog does not need. */
const WITHOUT_WS_ADDONS = {
  define: { 'process.env.WS_NO_BUFFER_UTIL': 'true', 'process.env.WS_NO_UTF_8_VALIDATE': 'true' },
}

/**
 * @param {readonly string[]} entries
 * @param {typeof WRITER_CHUNKS} groups
 * @returns {RolldownOptions}
 */
const bundleOf = (entries, groups = []) => ({
  input: Object.fromEntries(entries.map((name) => [name, `dist/${name}.js`])),
  platform: 'node',
  external: ['@aws-sdk/credential-provider-node'],
  transform: WITHOUT_WS_ADDONS,
  logLevel: 'warn',
  output: {
    dir: 'dist',
    chunkFileNames: 'chunks/[hash].js',
    codeSplitting: { groups },
    keepNames: true,
    comments: false,
  },
  plugins: [OWN_FILES, ASCII, recordBundles],
})

/**
 * The main entry loads ws with `require()`, when it first connects to a server.
 *
 * @type {RolldownOptions}
 */
const WEB_SOCKET = {
  input: 'node_modules/ws/index.js',
  platform: 'node',
  transform: WITHOUT_WS_ADDONS,
  logLevel: 'warn',
  output: { file: 'dist/chunks/ws.cjs', format: 'cjs', comments: false },
  plugins: [ASCII, recordBundles],
}

/** @param {string} name */
function licenceOf(name) {
  const read = (/** @type {string} */ file) => readFileSync(`node_modules/${name}/${file}`, 'utf8')
  return `/*! ${name} ${JSON.parse(read('package.json')).version}\n\n${read('LICENSE')}*/`
}

/**
 * 'tetralog/proof' is one file with its libraries, so that a browser loads it as it is.
 *
 * @type {RolldownOptions}
 */
const PROOF = {
  input: 'dist/src/proof/index.js',
  platform: 'neutral',
  logLevel: 'warn',
  output: {
    file: 'dist/src/proof/index.js',
    comments: false,
    postBanner: ['@noble/ed25519', '@noble/hashes'].map(licenceOf).join('\n'),
  },
  plugins: [recordBundles],
}

/**
 * 'tetralog/client' is one file too, minified for pages that load it as it is. The build fails if it imports anything of Node.js.
 *
 * @type {RolldownOptions}
 */
const CLIENT = {
  input: 'dist/src/client/index.js',
  platform: 'neutral',
  onLog: (_level, log, report) => report('error', log),
  output: { file: 'dist/src/client/index.js', comments: false, minify: true },
  plugins: [
    recordBundles,
    {
      name: 'only-own-synonyms',
      load: (path) =>
        path.endsWith('store-synonyms.js') ? 'export const STORE_MEANINGS = {}' : null,
    },
  ],
}

// biome-ignore lint/style/noDefaultExport: rolldown requires one.
export default [
  bundleOf(['index']),
  bundleOf(PROGRAMS, WRITER_CHUNKS),
  bundleOf(EXTENSIONS),
  WEB_SOCKET,
  PROOF,
  CLIENT,
]
