// @ts-check
// Bundles the compiled entry points in place, because Node.js loads a few files three times as fast as some two hundred.
import { readFileSync } from 'node:fs'

/** @import { RolldownOptions } from 'rolldown' */

/** The command and the worker threads. They share chunks, so that the package has their code once. */
const PROGRAMS = [
  'src/cli/main',
  'src/open/bucket/thread',
  'src/open/shared/blocking-thread',
  'src/open/shared/writer-thread',
  'src/server/thread',
]

/**
 * A failover waits for the writer thread, and each file takes it milliseconds to load. So modules are grouped with their
 * imports: what it needs to take the lock, what it shares with the blocking thread, and what it needs to write.
 */
const WRITER_CHUNKS = [
  {
    name: 'locking',
    test: /[\\/](error-data|journal-proxy|discovery-file|native.(binding|progress))\.js$/,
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
 * @param {readonly string[]} entries
 * @param {typeof WRITER_CHUNKS} groups
 * @returns {RolldownOptions}
 */
const bundleOf = (entries, groups = []) => ({
  input: Object.fromEntries(entries.map((name) => [name, `dist/${name}.js`])),
  platform: 'node',
  external: ['#binding', '@aws-sdk/credential-provider-node', 'aws4', 'jose', 're2js', 'ws'],
  logLevel: 'warn',
  output: {
    dir: 'dist',
    chunkFileNames: 'chunks/[hash].js',
    codeSplitting: { groups },
    keepNames: true,
    comments: false,
  },
  plugins: [
    {
      // The command imports the other entries by their public names, so that they are not bundled twice.
      name: 'entries',
      resolveId(path) {
        const [, journal, proof] =
          /\/(?:journals\/(nats|postgres)|(proof)\/index)\.js$/.exec(path) ?? []
        const name = journal ?? proof
        return name === undefined ? null : { id: `tetralog/${name}`, external: true }
      },
    },
    {
      name: 'ascii',
      generateBundle(_, files) {
        for (const file of Object.values(files)) {
          if (file.type === 'chunk') file.code = file.code.replace(/[\u0080-\uffff]/g, escaped)
        }
      },
    },
  ],
})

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
    {
      name: 'only-own-synonyms',
      load: (path) =>
        path.endsWith('store-synonyms.js') ? 'export const STORE_MEANINGS = {}' : null,
    },
  ],
}

// biome-ignore lint/style/noDefaultExport: rolldown requires one.
export default [bundleOf(['index']), bundleOf(PROGRAMS, WRITER_CHUNKS), PROOF, CLIENT]
