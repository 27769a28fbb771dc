// @ts-check
// Generates reference/api/ from the TSDoc of the built declarations. TypeDoc resolves exports, inheritance and links, and its
// Markdown plugin renders the comments. The router and the theme here replace the plugin's layout, which has either a page
// for every type or one for the whole package, and a heading or table row for every type parameter.
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Application, PageKind, TSConfigReader } from 'typedoc'
import { MarkdownTheme, ModuleRouter } from 'typedoc-plugin-markdown'
import { ApiModel } from './api-model.mjs'
import { indexText, pageText } from './api-text.mjs'
import { COMPILER_OPTIONS, ENTRIES, root } from './project.mjs'

/** @import { ProjectReflection, Reflection } from 'typedoc' */
/** @import { MarkdownPageEvent } from 'typedoc-plugin-markdown' */

/** @returns {Promise<import('./project.mjs').Files>} */
export async function apiPages() {
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-api-'))
  try {
    const app = await typeDocIn(folder)
    const model = new ApiModel(app.converter)
    const project = await app.convert()
    if (project === undefined) throw new Error('TypeDoc could not read the declarations.')
    model.arrange(project)
    app.validate(project)
    defineLayout(app, model)
    await app.generateOutputs(project)
    if (app.logger.hasErrors() || app.logger.hasWarnings())
      throw new Error('Correct the comments that TypeDoc reported above, and build again.')
    const out = join(folder, 'out')
    return new Map(
      readdirSync(out).map((name) => [
        `reference/api/${name}`,
        readFileSync(join(out, name), 'utf8'),
      ]),
    )
  } finally {
    rmSync(folder, { recursive: true })
  }
}

/** @param {string} folder For TypeDoc's settings and output. */
function typeDocIn(folder) {
  const entryPoints = ENTRIES.map(({ declarations }) => declarations.replaceAll('\\', '/'))
  const tsconfig = join(folder, 'tsconfig.json')
  const compilerOptions = { ...COMPILER_OPTIONS, typeRoots: [join(root, 'node_modules/@types')] }
  writeFileSync(tsconfig, JSON.stringify({ compilerOptions, files: entryPoints }))
  const options = {
    plugin: ['typedoc-plugin-markdown', 'typedoc-plugin-missing-exports'].map((name) =>
      import.meta.resolve(name),
    ),
    entryPoints,
    tsconfig,
    out: join(folder, 'out'),
    theme: 'tetralog',
    router: 'tetralog',
    readme: 'none',
    sort: /** @type {['source-order']} */ (['source-order']),
    sortEntryPoints: false,
    // Types that are not exported are documented too, because signatures use them.
    placeInternalsInOwningModule: true,
    excludeExternals: true,
    excludePrivate: true,
    disableGit: true,
    disableSources: true,
    skipErrorChecking: true,
    validation: { notExported: false, invalidLink: true },
    logLevel: /** @type {const} */ ('Warn'),
  }
  return Application.bootstrapWithPlugins(options, [new TSConfigReader()])
}

/**
 * @param {Application} app
 * @param {ApiModel} model
 */
function defineLayout(app, model) {
  class TopicRouter extends ModuleRouter {
    /**
     * @override
     * @param {ProjectReflection} project
     */
    buildPages(project) {
      const pages = model.pages.map(({ file, module }) => ({
        url: `${file}.md`,
        kind: PageKind.Reflection,
        model: module,
      }))
      return [{ url: 'README.md', kind: PageKind.Index, model: project }, ...pages]
    }

    /**
     * @override
     * @param {Reflection} target
     */
    hasUrl = (target) => model.urlOf(target) !== undefined

    /**
     * All pages are in one folder.
     *
     * @override
     * @param {Reflection} _from
     * @param {Reflection} target
     */
    relativeUrl = (_from, target) => model.urlOf(target) ?? ''
  }

  class CompactTheme extends MarkdownTheme {
    /**
     * @override
     * @param {MarkdownPageEvent} event
     */
    render(event) {
      const page = model.pages.find(({ module }) => module === event.model)
      if (page === undefined) return indexText(model)
      const context = this.getRenderContext(/** @type {MarkdownPageEvent<Reflection>} */ (event))
      return pageText(model, page, context.helpers.getCommentParts)
    }
  }

  app.renderer.defineRouter('tetralog', TopicRouter)
  app.renderer.defineTheme('tetralog', CompactTheme)
}
