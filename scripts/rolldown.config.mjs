// @ts-check
// Bundles the compiled entry points in place, because Node.js loads a few files three times as fast as some two hundred.

/** @import { RolldownOptions } from 'rolldown' */

/** The command and the worker threads. They share chunks, so that the package has their code once. */
const PROGRAMS = [
  'src/cli/main',
  'src/open/shared/blocking-thread',
  'src/open/shared/writer-thread',
  'src/server/thread',
]

/** @param {string} unit */
const escaped = (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`

/**
 * V8 keeps the text of a module in memory, with two bytes for every character if one of them needs two. So a bundle gets
 * no comments, and only ASCII.
 *
 * @param {readonly string[]} entries
 * @returns {RolldownOptions}
 */
const bundleOf = (entries) => ({
  input: Object.fromEntries(entries.map((name) => [name, `dist/${name}.js`])),
  platform: 'node',
  external: ['#binding', 'ws'],
  logLevel: 'warn',
  output: { dir: 'dist', chunkFileNames: 'chunks/[hash].js', keepNames: true, comments: false },
  plugins: [
    {
      // The command loads a journal when it needs one, as any program would.
      name: 'journals',
      resolveId(path) {
        const [, name] = /\/journals\/(nats|postgres)\.js$/.exec(path) ?? []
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

// biome-ignore lint/style/noDefaultExport: rolldown asks for one.
export default [bundleOf(['index']), bundleOf(PROGRAMS)]
