// @ts-check
// Bundles the deterministic simulation with the product's sources, in which a few modules are replaced by seams.
import { renameSync } from 'node:fs'
import { join } from 'node:path'
import { build } from 'rolldown'
import { root, targetFolder } from '../run.mjs'

/** @import { Race } from '../mutants/races.mjs' */

const SIMULATION = `${root}__test__/deterministic/`

/** @type {readonly [imported: RegExp, seam: string][]} */
const SEAMS = [
  [/^#binding$/, 'addon'],
  [/^node:fs\/promises$/, 'files'],
  [/\/file-sync\.js$/, 'files'],
  [/\/invariant\.js$/, 'invariant'],
  [/\/platform\.js$/, 'platform'],
  [/\/web-socket-client\.js$/, 'network'],
  [/^(\.\.\/)+threads\/starting\.js$/, 'workers'],
  [/\/s3\.js$/, 'bucket'],
]

/**
 * Resolves with the path of the program.
 *
 * @param {Race} [mutant] A fault to put back into the product.
 */
export async function bundleSimulation(mutant) {
  const file = join(targetFolder, 'simulation', `${mutant?.name ?? 'product'}.mjs`)
  // Another run may be loading the file, and would find it empty while it is overwritten.
  const temporary = `${file}.${process.pid}`
  await build({
    input: `${SIMULATION}main.ts`,
    platform: 'node',
    external: ['ws'],
    transform: { target: 'node26' },
    logLevel: 'warn',
    output: { file: temporary, keepNames: true, codeSplitting: false },
    plugins: [
      {
        name: 'seams',
        resolveId(path) {
          const [, seam] = SEAMS.find(([imported]) => imported.test(path)) ?? []
          return seam && `${SIMULATION}seams/${seam}.ts`
        },
        transform(text, path) {
          const edits = mutant?.edits.filter(([file]) => path === `${root}src/${file}`) ?? []
          if (edits.length === 0) return null
          const outdated = edits.find(([, from]) => !text.includes(from))
          if (outdated) throw new Error(`The mutant quotes text that ${path} lacks: ${outdated[1]}`)
          return edits.reduce((edited, [, from, to]) => edited.replace(from, () => to), text)
        },
      },
    ],
  })
  renameSync(temporary, file)
  return file
}
