import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, normalize } from 'node:path'
import { fileURLToPath } from 'node:url'
import { expect, test } from 'vitest'

const root = fileURLToPath(new URL('..', import.meta.url))

/** Lists the project's files whose names match, new ones included. */
function filesOf(...patterns: string[]): string[] {
  const args = ['ls-files', '--cached', '--others', '--exclude-standard', '--', ...patterns]
  const names = execFileSync('git', args, { cwd: root, encoding: 'utf8' }).split('\n')
  return names.filter((name) => name !== '' && existsSync(join(root, name)))
}

const read = (name: string): string => readFileSync(join(root, name), 'utf8')
const withoutCode = (text: string): string => text.replace(/^```[\s\S]*?^```/gm, '')

/** Returns the anchors that GitHub makes for a page's headings. */
function anchorsIn(page: string): Set<string> {
  const anchors = new Set<string>()
  for (const [, heading = ''] of withoutCode(read(page)).matchAll(/^#+ (.+)$/gm)) {
    const words = heading.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').toLowerCase()
    const anchor = words.replace(/[^\p{L}\p{N}_ -]/gu, '').replaceAll(' ', '-')
    let unique = anchor
    for (let n = 1; anchors.has(unique); n++) unique = `${anchor}-${n}`
    anchors.add(unique)
  }
  return anchors
}

const pages = filesOf('*.md')

test.each(pages)('every link in %s leads somewhere', (page) => {
  const broken: string[] = []
  for (const [, link = ''] of withoutCode(read(page)).matchAll(/\]\(([^)\s]+)\)/g)) {
    if (/^[a-z]+:/.test(link)) continue
    const [path = '', anchor] = link.split('#')
    const target = path === '' ? page : normalize(join(dirname(page), path))
    const leads =
      existsSync(join(root, target)) && (anchor === undefined || anchorsIn(target).has(anchor))
    if (!leads) broken.push(link)
  }
  expect(broken).toEqual([])
})

test('no link on a page of the package leads out of it', { timeout: 120_000 }, () => {
  const args = ['pack', '--dry-run', '--json', '--ignore-scripts']
  const told = execFileSync('npm', args, { cwd: root, encoding: 'utf8' })
  const [{ files }] = JSON.parse(told) as [{ files: { path: string }[] }]
  const names = files.map(({ path }) => path)
  const broken: string[] = []
  // The pages of bundled packages are not ours.
  const own = names.filter((name) => name.endsWith('.md') && !name.startsWith('node_modules/'))
  for (const page of own) {
    for (const [, link = ''] of withoutCode(read(page)).matchAll(/\]\(([^)\s#]+)/g)) {
      const target = normalize(join(dirname(page), link)).replace(/\/$/, '')
      const leads = names.some((name) => name === target || name.startsWith(`${target}/`))
      if (!/^[a-z]+:/.test(link) && !leads) broken.push(`${page}: ${link}`)
    }
  }
  expect(broken).toEqual([])
})

test('every page that the code refers to exists', () => {
  const broken: string[] = []
  for (const file of filesOf('*.ts', '*.rs', '*.mjs', '*.py', '*.toml', '.ci/run')) {
    for (const [page] of read(file).matchAll(/\bdocs\/[\w/.-]+\.md\b/g)) {
      if (!existsSync(join(root, page))) broken.push(`${file}: ${page}`)
    }
  }
  expect(broken).toEqual([])
})

test('every file of the code that a page names exists', () => {
  const files = filesOf('.').map((name) => `/${name}`)
  const missing: string[] = []
  for (const page of filesOf('CONTRIBUTING.md', 'docs/internals/*.md')) {
    for (const [, name] of withoutCode(read(page)).matchAll(/`([\w/.-]+\.(?:rs|ts|mjs|toml))`/g)) {
      if (!files.some((file) => file.endsWith(`/${name}`))) missing.push(`${page}: ${name}`)
    }
  }
  expect(missing).toEqual([])
})
