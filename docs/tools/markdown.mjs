// @ts-check
// Helpers for writing Markdown that renders the same on GitHub and on the site.
import { existsSync, readFileSync } from 'node:fs'
import { join, posix } from 'node:path'
import { root } from './project.mjs'

/**
 * Returns the anchor that GitHub gives a heading. The site uses the same rule, so that links work in both.
 *
 * @param {string} heading
 */
export const slugOf = (heading) =>
  heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N}_ -]/gu, '')
    .replaceAll(' ', '-')

/** @param {string} text */
export const code = (text) => `\`${text}\``

/**
 * @param {string} language
 * @param {string} text
 */
export const codeBlock = (language, text) => `\`\`\`${language}\n${text}\n\`\`\``

/**
 * Escapes the characters of plain text that Markdown or the site would interpret. Code spans are kept.
 *
 * @param {string} text
 */
export const escaped = (text) =>
  text.replace(/`[^`]*`|[*<[]/g, (found) => (found.length > 1 ? found : `\\${found}`))

/**
 * Returns a table, or the empty string if there are no rows.
 *
 * @param {readonly string[]} headings
 * @param {readonly (readonly string[])[]} rows
 */
export function table(headings, rows) {
  if (rows.length === 0) return ''
  return [headings, headings.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', '\\|')).join(' | ')} |`)
    .join('\n')
}

/**
 * Joins the blocks of a page, without the empty ones.
 *
 * @param {readonly (string | false | undefined)[]} parts
 */
export const blocks = (parts) => parts.filter(Boolean).join('\n\n')

/**
 * Returns a whole page, with a comment that sends editors to its source.
 *
 * @param {string} title
 * @param {string} source
 * @param {readonly (string | false | undefined)[]} parts
 */
export function page(title, source, parts) {
  const notice = `<!-- Generated from ${source}. Edit the source, then run "npm run build" and "npm run reference --prefix docs". -->`
  return `${blocks([`# ${title}`, notice, ...parts])}\n`
}

/**
 * Turns a path such as `docs/<part>/<page>.md#<anchor>` into a link that shows the page's title, or the anchor's heading.
 *
 * @param {string} target
 * @param {string} folder The folder of the page with the link, below the root.
 */
export function manualLink(target, folder) {
  const [path = '', anchor] = target.split('#')
  // examples/links.test.ts reports paths that lead nowhere.
  const text = existsSync(join(root, path)) ? readFileSync(join(root, path), 'utf8') : ''
  const headings = [...text.matchAll(/^#+ (.+)$/gm)].map(([, heading = '']) => heading)
  const title = headings.find((heading) => slugOf(heading) === anchor) ?? headings[0] ?? path
  return `[${title}](${posix.relative(folder, target)})`
}
