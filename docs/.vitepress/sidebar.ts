// Derives the sidebar from the manual's own tables of contents, so that a new page is listed in only one place.
import { readdirSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { DefaultTheme } from 'vitepress'
import { docs } from '../tools/project.mjs'

type Item = DefaultTheme.SidebarItem
type Group = Item & { text: string; items: Item[] }

const read = (path: string): string => readFileSync(join(docs, path), 'utf8')
const routeOf = (path: string): string => `/${path.replace(/(README)?\.md$/, '')}`

export function sidebar(): Group[] {
  const internals = [
    ...folderItems('internals'),
    group('Design decisions', folderItems('decisions')),
  ]
  return [...contentsOf('README.md'), group('Internals', internals)].map((part, index) => ({
    ...part,
    collapsed: index > 1,
  }))
}

const group = (text: string, items: Item[] = []): Group => ({ text, items, collapsed: true })

/** Reads a page of contents. Each heading is a part, each table row that begins with a link a page, and each bold row a group. */
function contentsOf(page: string): Group[] {
  const parts: Group[] = []
  let items: Item[] = []
  for (const line of read(page).split(/\r?\n/)) {
    const [, heading] = /^## (.+)/.exec(line) ?? []
    const [, bold] = /^\| \*\*(.+?)\*\* \|/.exec(line) ?? []
    const [, text, target] = /^\| \[(.+?)\]\((.+?\.md)\)/.exec(line) ?? []
    if (heading !== undefined) {
      items = []
      parts.push(group(heading, items))
    } else if (bold !== undefined) {
      items = []
      parts.at(-1)?.items.push({ text: bold, items })
    } else if (text !== undefined && target !== undefined) {
      const path = posix.join(posix.dirname(page), target)
      const below = path.endsWith('/README.md') && contentsOf(path).flatMap((part) => part.items)
      items.push({ ...(below ? group(text, below) : { text }), link: routeOf(path) })
    }
  }
  return parts.filter((part) => part.items.length > 0)
}

/** Lists the pages of a folder by their titles: its README first, and the others in the order in which that links to them. */
function folderItems(folder: string): Item[] {
  const index = read(`${folder}/README.md`)
  const rank = (name: string): number =>
    name === 'README.md' ? -1 : `${index}](${name}`.indexOf(`](${name}`)
  return readdirSync(join(docs, folder))
    .filter((name) => name.endsWith('.md'))
    .sort((a, b) => rank(a) - rank(b))
    .map((name) => ({
      text: /^# (.+)/m.exec(read(`${folder}/${name}`))?.[1]?.replaceAll('`', '') ?? name,
      link: routeOf(`${folder}/${name}`),
    }))
}
