// The site of the manual, built from the same Markdown that the repository and the package have.
//
// DOCS_BASE is the path at which the site is served, such as /tetralog/ on GitHub Pages. DOCS_SOURCE_URL is where the
// repository's files can be viewed, for links that leave docs/. GitHub Actions needs no DOCS_SOURCE_URL.
import { env } from 'node:process'
import { defineConfig } from 'vitepress'
import { slugOf } from '../tools/markdown.mjs'
import { diagrams, literalBraces, repositoryLinks } from './markdown.js'
import { sidebar } from './sidebar.js'

const sourceUrl =
  env.DOCS_SOURCE_URL ||
  (env.GITHUB_REPOSITORY &&
    `${env.GITHUB_SERVER_URL}/${env.GITHUB_REPOSITORY}/blob/${env.GITHUB_SHA}`)
const parts = sidebar()

// biome-ignore lint/style/noDefaultExport: VitePress requires one.
export default defineConfig({
  title: 'Tetralog',
  description: 'An event store for Node.js with a Rust core',
  lang: 'en-GB',
  base: `/${env.DOCS_BASE ?? ''}/`.replaceAll(/\/+/g, '/'),
  // Without an icon, browsers ask for /favicon.ico.
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  srcExclude: ['api-reports/**'],
  rewrites: (path) => path.replace(/README\.md$/, 'index.md'),
  // Any other dead link fails the build. These are the addresses of a server that the reader runs.
  ignoreDeadLinks: 'localhostLinks',
  markdown: {
    anchor: { slugify: slugOf },
    // GitHub shows braces after a heading or a table cell as text, and so must the site.
    attrs: { disable: true },
    config(markdown) {
      markdown.use(diagrams).use(literalBraces).use(repositoryLinks, sourceUrl)
    },
  },
  themeConfig: {
    nav: parts.map(({ text, items }) => ({ text, link: firstLinkIn(items) })),
    sidebar: parts,
    outline: [2, 3],
    search: { provider: 'local', options: { detailedView: true } },
  },
  // Mermaid and the search index are large, but each is loaded only when it is used.
  vite: { build: { chunkSizeWarningLimit: 4096 } },
})

function firstLinkIn([first]: (typeof parts)[number]['items']): string {
  return first?.link ?? firstLinkIn(first?.items ?? [])
}
