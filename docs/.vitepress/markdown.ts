// Plugins for markdown-it, with which pages that are written for GitHub also work on the site.
import { existsSync } from 'node:fs'
import { join, posix } from 'node:path'
import type { MarkdownEnv, MarkdownRenderer } from 'vitepress'
import { root } from '../tools/project.mjs'

/** Turns `mermaid` blocks into the component that draws them. */
export function diagrams({ renderer: { rules } }: MarkdownRenderer): void {
  const { fence } = rules
  rules.fence = (tokens, index, ...rest) => {
    const token = tokens[index]
    if (token?.info.trim() !== 'mermaid') return fence?.(tokens, index, ...rest) ?? ''
    return `<MermaidDiagram source="${encodeURIComponent(token.content)}" />`
  }
}

/** Keeps Vue from evaluating `{{ … }}` in text and in inline code. */
export function literalBraces({ renderer: { rules } }: MarkdownRenderer): void {
  for (const name of ['text', 'code_inline']) {
    const rule = rules[name]
    rules[name] = (...args) => rule?.(...args).replaceAll('{{', '&#123;&#123;') ?? ''
  }
}

/**
 * Adapts relative links. A README.md is its folder's index on the site. Other files of the repository are not on the site, so
 * their links lead to `sourceUrl`, or become plain text without one.
 */
export function repositoryLinks(markdown: MarkdownRenderer, sourceUrl: string | undefined): void {
  markdown.core.ruler.push('repository-links', ({ tokens, env }) => {
    const page = posix.join('docs', (env as MarkdownEnv).relativePath ?? '')
    const inline = tokens.flatMap(({ children }) => children ?? [])
    for (const [index, token] of inline.entries()) {
      const href = token.type === 'link_open' ? token.attrGet('href') : null
      if (href === null || /^([a-z]+:|#)/.test(href)) continue
      const [path = '', anchor = ''] = href.split(/(?=#)/)
      const target = posix.join(posix.dirname(page), decodeURI(path))
      if (target.startsWith('docs/') && /(\.md|\/)$/.test(target)) {
        token.attrSet('href', path.replace(/README\.md$/, 'index.md') + anchor)
      } else if (!existsSync(join(root, target))) {
        throw new Error(`${page} has a dead link: ${href}`)
      } else if (sourceUrl) {
        token.attrSet('href', `${sourceUrl.replace(/\/$/, '')}/${target}${anchor}`)
      } else {
        const close = inline.slice(index).find(({ type }) => type === 'link_close')
        Object.assign(token, { type: 'span_open', tag: 'span', attrs: [['title', target]] })
        Object.assign(close ?? {}, { type: 'span_close', tag: 'span' })
      }
    }
  })
}
