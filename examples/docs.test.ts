// Runs the examples of the manual and of the TSDoc comments.
//
// - A `ts` block is a whole program. Its types are checked strictly, and Node.js runs it as it is, in an empty folder. The
//   comment after each `console.log()` is its expected output. It must not write to stderr, unless a comment says
//   "warns with TETRALOG_…".
// - The `ts` block of an `@example` may also use an open, empty `store` in memory without declaring it.
// - The `sh` blocks of a page run one after another, beside a store `./data` and a vault `./vault`.
// - Blocks in other languages do not run.
// @module-tag slow
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { text } from 'node:stream/consumers'
import { fileURLToPath } from 'node:url'
import { Store } from 'tetralog'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'

const root = fileURLToPath(new URL('..', import.meta.url))
/** A folder within the package, so that an example finds the package by its name. */
const sources = join(root, 'target', 'docs')
/** Folders whose code blocks are excerpts or declarations, not programs. */
const SKIPPED = /^docs\/(node_modules|\.vitepress|internals|api-reports|reference\/api)$/
const TIMEOUT_MS = 60_000

interface Example {
  /** The file and the line where it begins. */
  readonly name: string
  readonly source: string
}

function filesBelow(folder: string, extension: string): string[] {
  return readdirSync(join(root, folder), { withFileTypes: true }).flatMap((entry) => {
    const path = `${folder}/${entry.name}`
    if (entry.isDirectory()) return SKIPPED.test(path) ? [] : filesBelow(path, extension)
    return path.endsWith(extension) ? [path] : []
  })
}

const read = (path: string): string => readFileSync(join(root, path), 'utf8')
const lineAt = (content: string, index: number): number =>
  content.slice(0, index).split('\n').length

function blocksIn(page: string, language: string): Example[] {
  const content = read(page)
  const blocks = content.matchAll(new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, 'gm'))
  return [...blocks].map(({ 1: source = '', index }) => ({
    name: `${page}:${lineAt(content, index)}`,
    source,
  }))
}

const DECLARES_STORE = /^(const|let|(await )?using) (store\b|[[{][^=]*\bstore\b)/m
const OPEN_STORE = `import { Store as ExampleStore } from 'tetralog'
await using store = await ExampleStore.memory()
`

/** Returns the examples in the TSDoc comments of a file. One without a `ts` block has an empty source. */
function commentExamplesIn(file: string): Example[] {
  const content = read(file)
  // A tag ends at the next tag, or with its comment.
  const tags = content.matchAll(/(?<=^ *(?:\/\*)?\* )@example\b[\s\S]*?(?=^ *\* @\w|\*\/$)/gm)
  return [...tags].flatMap(({ 0: tag, index }) => {
    const blocks = [...tag.replaceAll(/^ *\* ?/gm, '').matchAll(/^```ts\n([\s\S]*?)^```/gm)]
    const name = `${file}:${lineAt(content, index)}`
    if (blocks.length === 0) return { name, source: '' }
    return blocks.map(([, source = ''], nth) => ({
      name: nth === 0 ? name : `${name}:${nth + 1}`,
      source:
        /\bstore\b/.test(source) && !DECLARES_STORE.test(source) ? OPEN_STORE + source : source,
    }))
  })
}

/** Returns the expected output of an example, which is in the comments after its calls. */
function expectedOutput({ source }: Example): string {
  const calls = [...source.matchAll(/console\.log\(.*\/\/ (.+)$/gm)]
  return calls.map(([, output]) => output).join(' ')
}

const wordsOf = (output: string): string[] =>
  output.replaceAll(',', '').split(/\s+/).filter(Boolean)

const fileNameOf = (name: string): string => name.replaceAll(/\W+/g, '-')

async function run(command: string, args: readonly string[], cwd: string, env = process.env) {
  const child = spawn(command, args, {
    cwd,
    env,
    stdio: ['ignore', 'pipe', 'pipe'],
    timeout: TIMEOUT_MS,
    killSignal: 'SIGKILL',
  })
  const [stdout, stderr, [status]] = await Promise.all([
    text(child.stdout),
    text(child.stderr),
    once(child, 'close'),
  ])
  return { status, stdout, stderr }
}

const pages = filesBelow('docs', '.md')
const pageExamples = pages.flatMap((page) => blocksIn(page, 'ts'))
const commentExamples = filesBelow('src', '.ts').flatMap(commentExamplesIn)
const programs = [...pageExamples, ...commentExamples]
const scripts = pages
  .map((name) => ({
    name,
    source: blocksIn(name, 'sh').reduce((all, one) => all + one.source, ''),
  }))
  .filter(({ source }) => source !== '')

describe('the examples of the documentation', () => {
  let scratch: string
  let compilation: Awaited<ReturnType<typeof run>>

  function emptyFolder(name: string): string {
    const folder = join(scratch, fileNameOf(name))
    mkdirSync(folder)
    return folder
  }

  beforeAll(async () => {
    rmSync(sources, { recursive: true, force: true })
    mkdirSync(sources, { recursive: true })
    scratch = mkdtempSync(join(tmpdir(), 'tetralog-docs-'))
    for (const { name, source } of programs)
      writeFileSync(join(sources, `${fileNameOf(name)}.ts`), source)
    writeFileSync(
      join(sources, 'tsconfig.json'),
      JSON.stringify({
        extends: '../../tsconfig.json',
        include: ['*.ts'],
        compilerOptions: { noEmit: true, rootDir: '.', erasableSyntaxOnly: true },
      }),
    )
    const compiler = join(root, 'node_modules/typescript/bin/tsc')
    compilation = await run(process.execPath, [compiler, '-p', sources], root)
  }, 2 * TIMEOUT_MS)

  afterAll(() => rmSync(scratch, { recursive: true, force: true }))

  test('are found', () => {
    expect(pageExamples.length).toBeGreaterThan(50)
    expect(commentExamples.length).toBeGreaterThan(40)
    expect(scripts.length).toBeGreaterThan(0)
  })

  test('compile', () => expect(compilation).toEqual({ status: 0, stdout: '', stderr: '' }))

  test.concurrent.for(programs.map((one) => [one.name, one] as const))(
    '%s prints what its comments say',
    { timeout: 2 * TIMEOUT_MS },
    async ([name, example], { expect }) => {
      expect(example.source, 'An @example needs a ts block.').not.toBe('')
      const program = join(sources, `${fileNameOf(name)}.ts`)
      const { status, stdout, stderr } = await run(process.execPath, [program], emptyFolder(name))
      expect(status, stderr).toBe(0)
      const warning = /(?<=warns with )TETRALOG_\w+/.exec(example.source)?.[0]
      expect(stderr).toEqual(warning === undefined ? '' : expect.stringContaining(warning))
      expect(wordsOf(stdout)).toEqual(wordsOf(expectedOutput(example)))
    },
  )

  test.concurrent.for(scripts.map(({ name, source }) => [name, source] as const))(
    'the commands on %s succeed, one after the other',
    { timeout: 2 * TIMEOUT_MS },
    async ([page, source], { expect }) => {
      const folder = emptyFolder(page)
      const store = await Store.open(join(folder, 'data'))
      await store.append({ entity: 'order:1', fact: 'placed', payload: { total: 30 } })
      await store.close()
      await (await Store.open(join(folder, 'vault'))).close()
      // Substitutes for npx, which takes the command from an installed package.
      const command = join(root, 'dist', 'src', 'cli', 'main.js')
      writeFileSync(join(folder, 'npx'), `#!/bin/sh\nshift\nexec node "${command}" "$@"\n`, {
        mode: 0o755,
      })
      const env = { ...process.env, PATH: `${folder}${delimiter}${process.env.PATH}` }
      const { status, stderr } = await run('sh', ['-euc', source], folder, env)
      expect(status, stderr).toBe(0)
    },
  )
})
