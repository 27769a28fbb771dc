import {
  type ExecFileSyncOptionsWithStringEncoding,
  execFileSync,
  spawnSync,
} from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { Store } from 'tetralog'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'

const root = fileURLToPath(new URL('..', import.meta.url))
/** A folder within the package, so that an example finds the package by its name. */
const folder = join(root, 'target', 'docs')
const options: ExecFileSyncOptionsWithStringEncoding = {
  encoding: 'utf8',
  stdio: ['ignore', 'pipe', 'inherit'],
}

interface Example {
  readonly name: string
  readonly source: string
}

function blocksIn(page: string, language: string): string[] {
  const text = readFileSync(join(root, 'docs', page), 'utf8')
  const blocks = text.matchAll(new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, 'gm'))
  return [...blocks].map(([, source = '']) => source)
}

function examplesIn(page: string): Example[] {
  const name = basename(page, '.md')
  return blocksIn(page, 'ts').map((source, nth) => ({ name: `${name}-${nth + 1}`, source }))
}

/** Returns the expected output of an example, which is in the comments after its calls. */
function promised({ source }: Example): string {
  const calls = [...source.matchAll(/console\.log\(.*\/\/ (.+)$/gm)]
  return calls.map(([, said]) => said).join(' ')
}

const pages = readdirSync(join(root, 'docs')).filter((name) => name.endsWith('.md'))
const examples = pages.flatMap(examplesIn)
/** Commands for a shell, by page. */
const commands = pages.map((page) => [page, blocksIn(page, 'sh').join('')] as const)

describe('the examples of the documentation', () => {
  let empty: string

  beforeAll(() => {
    rmSync(folder, { recursive: true, force: true })
    mkdirSync(folder, { recursive: true })
    empty = mkdtempSync(join(tmpdir(), 'tetralog-docs-'))
    for (const { name, source } of examples) writeFileSync(join(folder, `${name}.ts`), source)
    writeFileSync(
      join(folder, 'tsconfig.json'),
      JSON.stringify({
        extends: '../../tsconfig.json',
        include: ['*.ts'],
        compilerOptions: { outDir: '.', rootDir: '.' },
      }),
    )
    execFileSync(join(root, 'node_modules/.bin/tsc'), ['-p', folder], options)
  }, 60_000)

  afterAll(() => rmSync(empty, { recursive: true, force: true }))

  test('are there', () => expect(examples.length).toBeGreaterThan(5))

  test.each(examples)('$name prints what its comments say', (example) => {
    const program = join(folder, `${example.name}.js`)
    const { status, stdout, stderr } = spawnSync(process.execPath, [program], {
      encoding: 'utf8',
      cwd: empty,
    })
    expect(status, stderr).toBe(0)
    const warning = /(?<=warns with )TETRALOG_\w+/.exec(example.source)?.[0]
    expect(stderr).toEqual(warning === undefined ? '' : expect.stringContaining(warning))
    const words = (text: string) => text.replaceAll(',', '').split(/\s+/).filter(Boolean)
    expect(words(stdout)).toEqual(words(promised(example)))
  })

  test.each(commands.filter(([, source]) => source !== ''))(
    'the commands on %s succeed, one after the other',
    async (page, source) => {
      const place = join(empty, basename(page, '.md'))
      const store = await Store.open(join(place, 'data'))
      await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 30 } })
      await store.close()
      await (await Store.open(join(place, 'vault'))).close()
      // Substitutes for npx, which takes the command from an installed package.
      const command = join(root, 'dist', 'src', 'cli', 'main.js')
      writeFileSync(join(place, 'npx'), `#!/bin/sh\nshift\nexec node ${command} "$@"\n`, {
        mode: 0o755,
      })
      const env = { ...process.env, PATH: `${place}:${process.env.PATH}` }
      execFileSync('sh', ['-euc', source], { ...options, cwd: place, env })
    },
    60_000,
  )
})
