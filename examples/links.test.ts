// Checks the links between pages, and the paths with which pages and code refer to each other.
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { dirname, join, normalize, posix } from 'node:path'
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
const withoutCode = (text: string): string => text.replace(/^ *```[\s\S]*?^ *```/gm, '')

/** Returns the targets of a page's links and images, except those on other sites. */
function linksIn(page: string): string[] {
  const prose = withoutCode(read(page)).replace(/`[^`\n]*`/g, '')
  const links = prose.matchAll(/\]\(([^)\s]+)\)|^\[[^\]^]+\]: (\S+)$/gm)
  return [...links]
    .map(([, inline, defined]) => inline ?? defined ?? '')
    .filter((link) => !/^[a-z]+:/.test(link))
}

const anchorsByPage = new Map<string, Set<string>>()

/** Returns the anchors that GitHub and the site make for a page's headings. */
function anchorsIn(page: string): Set<string> {
  const known = anchorsByPage.get(page)
  if (known !== undefined) return known
  const anchors = new Set<string>()
  for (const [, heading = ''] of withoutCode(read(page)).matchAll(/^#+ (.+)$/gm)) {
    const words = heading.replace(/\[([^\]]*)\]\([^)]*\)/g, '$1').toLowerCase()
    const anchor = words.replace(/[^\p{L}\p{N}_ -]/gu, '').replaceAll(' ', '-')
    let unique = anchor
    for (let n = 1; anchors.has(unique); n++) unique = `${anchor}-${n}`
    anchors.add(unique)
  }
  anchorsByPage.set(page, anchors)
  return anchors
}

/** Whether a file exists, and has the anchor if there is one. */
const exists = (path: string, anchor: string | undefined): boolean =>
  existsSync(join(root, path)) && (anchor === undefined || anchorsIn(path).has(anchor))

const pages = filesOf('*.md')

test.each(pages)('every link in %s leads somewhere', (page) => {
  const broken = linksIn(page).filter((link) => {
    const [path = '', anchor] = link.split('#')
    return !exists(path === '' ? page : normalize(join(dirname(page), path)), anchor)
  })
  expect(broken).toEqual([])
})

test("the manual's contents list every page, because the site's sidebar is made from them", () => {
  const listed = ['docs/README.md', 'docs/reference/api/README.md'].flatMap((contents) =>
    linksIn(contents).map((link) => posix.join(posix.dirname(contents), link)),
  )
  const manual = pages.filter((page) =>
    /^docs\/(?!README\.md|internals\/|decisions\/|api-reports\/)/.test(page),
  )
  expect(manual.filter((page) => !listed.includes(page))).toEqual([])
})

test('no link on a page of the package leads out of it', { tags: 'slow', timeout: 120_000 }, () => {
  const args = ['pack', '--dry-run', '--json', '--ignore-scripts']
  const output = execFileSync('npm', args, { cwd: root, encoding: 'utf8' })
  const [{ files }] = JSON.parse(output) as [{ files: { path: string }[] }]
  const names = files.map(({ path }) => path)
  const broken: string[] = []
  // The pages of bundled packages are not ours.
  const own = names.filter((name) => name.endsWith('.md') && !name.startsWith('node_modules/'))
  for (const page of own) {
    for (const link of linksIn(page).filter((one) => !one.startsWith('#'))) {
      const target = posix.join(posix.dirname(page), link.replace(/\/?(#.*)?$/, ''))
      const leads = names.some((name) => name === target || name.startsWith(`${target}/`))
      if (!leads) broken.push(`${page}: ${link}`)
    }
  }
  expect(broken).toEqual([])
  expect(own).toContain('docs/reference/api/README.md')
  const tooling = /^docs\/(tools|\.vitepress|api-reports|node_modules|package)/
  expect(names.filter((name) => tooling.test(name))).toEqual([])
})

test('every page and heading that the code refers to exists', () => {
  const broken: string[] = []
  const sources = ['ts', 'mts', 'js', 'mjs', 'rs', 'py', 'toml', 'yml', 'proto', 'html']
  for (const file of filesOf(...sources.map((extension) => `*.${extension}`), '.ci/run')) {
    const paths = read(file).matchAll(/\b(docs\/[\w/.-]+\.md)\b(?:#([\w-]+))?/g)
    for (const [path, page = '', anchor] of paths) {
      if (!exists(page, anchor)) broken.push(`${file}: ${path}`)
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

test('no page has the markers of a merge conflict', () => {
  expect(filesOf('*.md').filter((page) => /^(<{7}|>{7}) /m.test(read(page)))).toEqual([])
})
