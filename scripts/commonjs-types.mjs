// @ts-check
// Writes the type declarations that CommonJS users get, one beside each entry's own in dist/.
//
// Node.js can require() this package although it is an ES module. TypeScript 5.7 does not know that, and neither do newer
// versions with the module setting "node16" or "node18": they report an error when a CommonJS file imports the types of an
// ES module. So each entry has a .d.cts file that re-exports those types, and suppresses the error in that one place.
import { readFileSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { root } from './run.mjs'

export function writeCommonJsTypes() {
  const manifest = JSON.parse(readFileSync(`${root}package.json`, 'utf8'))
  for (const { types } of Object.values(manifest.exports)) {
    if (types === undefined) continue
    const entry = `./${basename(types.default, '.d.ts')}.js`
    const ignore = '// @ts-ignore Node.js can require() this ES module.'
    writeFileSync(join(root, types.require), `${ignore}\nexport * from '${entry}'\n`)
  }
}
