// Stores of old formats, made from the texts in __test__/fixtures/.
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { temporaryFolder } from './stores.js'

const fixtures = fileURLToPath(new URL('../fixtures', import.meta.url))

/** Gives the bytes that a text describes; __test__/fixtures/README.md has its form. */
function bytesOf(text: string): Buffer {
  const [length = '', ...lines] = text.trimEnd().split('\n')
  const bytes = Buffer.alloc(Number(length.replace('length ', '')))
  for (const line of lines) {
    const [offset = '', content = ''] = line.split(': ')
    const [piece = '', count = '1'] = content.split(' x ')
    const one = Buffer.from(piece.replaceAll(' ', ''), 'hex')
    bytes.fill(
      one,
      Number.parseInt(offset, 16),
      Number.parseInt(offset, 16) + one.length * Number(count),
    )
  }
  return bytes
}

/** Makes the store of a fixture, and gives its directory. */
export function storeOfFixture(name: string): string {
  const directory = temporaryFolder()
  mkdirSync(join(directory, 'segments'))
  for (const folder of ['.', 'segments']) {
    for (const file of readdirSync(join(fixtures, name, folder))) {
      if (!file.endsWith('.hex')) continue
      const text = readFileSync(join(fixtures, name, folder, file), 'utf8')
      writeFileSync(join(directory, folder, file.slice(0, -4)), bytesOf(text))
    }
  }
  return directory
}
