// @ts-check
// Arranges TypeDoc's reflections into pages and sections, and gives each section its address.
import { relative } from 'node:path'
import { Converter, DeclarationReflection, ReflectionKind } from 'typedoc'
import ts from 'typescript'
import { ENTRY_SUMMARIES, TOPICS } from './api-topics.mjs'
import { slugOf } from './markdown.mjs'
import { ENTRIES, root } from './project.mjs'

/** @import { ProjectReflection, Reflection } from 'typedoc' */

/**
 * @typedef {object} Section A declaration or one of its members, under a heading of its own.
 * @property {string} title
 * @property {DeclarationReflection} reflection
 * @property {readonly ts.Declaration[]} nodes Several for overloads.
 * @property {Section[]} members
 * @property {DeclarationReflection[]} inherited
 *
 * @typedef {object} Page
 * @property {string} file
 * @property {string} title
 * @property {string} summary
 * @property {string} entry What users import it from.
 * @property {DeclarationReflection} module What represents it in TypeDoc.
 * @property {Section[]} exported
 * @property {Section[]} helpers Types that signatures use, but that are not exported.
 * @property {DeclarationReflection[]} reexported Exports that the main entry point documents.
 */

export class ApiModel {
  /** @type {Page[]} */
  pages = []
  /** @type {Map<Reflection, ts.Symbol>} */
  #symbols = new Map()
  /** @type {Set<ts.Symbol>} */
  #exports = new Set()
  /** @type {Map<ts.Node, string>} */
  #urls = new Map()
  /** @type {ts.TypeChecker | undefined} */
  #checker

  /** @param {Converter} converter Its symbols are available only while it converts. */
  constructor(converter) {
    converter.on(Converter.EVENT_CREATE_DECLARATION, (context, reflection) => {
      this.#checker = context.checker
      const symbol = context.getSymbolFromReflection(reflection)
      if (symbol === undefined) return
      this.#symbols.set(reflection, this.#resolved(symbol))
      if (!reflection.kindOf(ReflectionKind.Module)) return
      for (const one of context.checker.getExportsOfModule(symbol))
        this.#exports.add(this.#resolved(one))
    })
  }

  /** @param {ProjectReflection} project */
  arrange(project) {
    /** @type {(topic: import('./api-topics.mjs').Topic, entry: string) => Page} */
    const addPage = ({ file, title, summary }, entry) => {
      const module = new DeclarationReflection(title, ReflectionKind.Module, project)
      const sections = { exported: [], helpers: [], reexported: [] }
      const page = { file, title, summary, entry, module, ...sections }
      this.pages.push(page)
      return page
    }
    const topics = TOPICS.map((topic) => ({ ...topic, page: addPage(topic, 'tetralog') }))
    const placed = new Set()
    for (const [index, { id, name }] of ENTRIES.entries()) {
      const summary = ENTRY_SUMMARIES[id]
      if (index > 0 && summary === undefined)
        throw new Error(`Describe '${name}' in docs/tools/api-topics.mjs.`)
      const own = summary ? addPage({ file: id, title: name, summary }, name) : undefined
      for (const child of project.children?.[index]?.children ?? []) {
        const reflection = child.isReference() ? child.getTargetReflectionDeep() : child
        if (!reflection.isDeclaration() || isBareTwin(reflection)) continue
        if (placed.has(reflection)) {
          own?.reexported.push(reflection)
          continue
        }
        placed.add(reflection)
        const section = this.#sectionOf(reflection)
        const source = sourceOf(section)
        const isExported = this.#exports.has(
          /** @type {ts.Symbol} */ (this.#symbols.get(reflection)),
        )
        const topic = topics.find(({ sources }) => sources.test(source))?.page
        const page = isExported ? (own ?? topic) : (topic ?? own)
        if (page === undefined)
          throw new Error(`Add src/${source}.ts to a topic in docs/tools/api-topics.mjs.`)
        page[isExported ? 'exported' : 'helpers'].push(section)
      }
    }
    for (const page of this.pages) this.#address(page)
  }

  /**
   * Returns the address of the section that shows a reflection.
   *
   * @param {Reflection | undefined} reflection
   * @returns {string | undefined}
   */
  urlOf(reflection) {
    if (reflection === undefined) return undefined
    return this.#urlOfSymbol(this.#symbols.get(reflection)) ?? this.urlOf(reflection.parent)
  }

  /**
   * Returns the addresses of the documented types that declarations mention, by name.
   *
   * @param {readonly ts.Node[]} nodes
   */
  typesIn(nodes) {
    /** @type {Map<string, string>} */
    const types = new Map()
    /** @param {ts.Node} node */
    const visit = (node) => {
      const name = ts.isTypeReferenceNode(node)
        ? node.typeName
        : ts.isExpressionWithTypeArguments(node) && node.expression
      const symbol = name ? this.#checker?.getSymbolAtLocation(name) : undefined
      const url = symbol && this.#urlOfSymbol(this.#resolved(symbol))
      if (name && url) types.set(name.getText(), url)
      node.forEachChild(visit)
    }
    nodes.forEach(visit)
    return types
  }

  /** @param {ts.Symbol | undefined} symbol */
  #urlOfSymbol(symbol) {
    return symbol?.declarations?.map((node) => this.#urls.get(node)).find(Boolean)
  }

  /** @param {ts.Symbol} symbol */
  #resolved(symbol) {
    const isAlias = symbol.flags & ts.SymbolFlags.Alias
    return isAlias && this.#checker ? this.#checker.getAliasedSymbol(symbol) : symbol
  }

  /** @param {Reflection} reflection */
  #nodesOf(reflection) {
    return this.#symbols.get(reflection)?.declarations ?? []
  }

  /**
   * @param {DeclarationReflection} reflection
   * @returns {Section}
   */
  #sectionOf(reflection) {
    // A name such as `TetralogError` is both a type and a constant, with a reflection for each.
    const isVariable = reflection.kindOf(ReflectionKind.Variable)
    const nodes = this.#nodesOf(reflection).filter(
      (node) => ts.isVariableDeclaration(node) === isVariable,
    )
    const { type } = reflection
    const holder = isVariable && type?.type === 'reflection' ? type.declaration : reflection
    const children = reflection.kindOf(ReflectionKind.TypeAlias) ? [] : (holder.children ?? [])
    /** @param {Reflection} child */
    const ownNodesOf = (child) =>
      this.#nodesOf(child).filter(({ parent }) =>
        nodes.some((node) => node === parent || node === parent.parent),
      )
    const members = children
      // Members with symbols for names serve the language or Node.js, and matter to users only if a comment says so.
      .filter((child) => !child.name.startsWith('[') || hasComment(child))
      .map((child) => ({
        title: titleOf(child, `${reflection.name}.`),
        reflection: child,
        nodes: ownNodesOf(child),
        members: [],
        inherited: [],
      }))
      .filter((member) => member.nodes.length > 0)
    const inherited = children.filter((child) => ownNodesOf(child).length === 0)
    // Inherited members are only linked to. The links in their copied comments may not resolve here, which TypeDoc would report.
    for (const child of inherited)
      for (const one of [child, ...child.getAllSignatures()]) delete one.comment
    return { title: titleOf(reflection, ''), reflection, nodes, members, inherited }
  }

  /**
   * Gives each section the anchor of its heading. Like GitHub, it numbers those that would be equal.
   *
   * @param {Page} page
   */
  #address({ file, title, exported, helpers }) {
    const taken = new Set([slugOf(title)])
    for (const section of [...exported, ...helpers].flatMap((one) => [one, ...one.members])) {
      let anchor = slugOf(section.title)
      for (let n = 1; taken.has(anchor); n++) anchor = `${slugOf(section.title)}-${n}`
      taken.add(anchor)
      for (const node of section.nodes) this.#urls.set(node, `${file}.md#${anchor}`)
    }
  }
}

/** @param {DeclarationReflection} reflection */
const hasComment = (reflection) =>
  [reflection, ...reflection.getAllSignatures()].some(({ comment }) => comment !== undefined)

/**
 * Whether this is a constant without a comment that shares its name with a type, whose section then stands for both.
 *
 * @param {DeclarationReflection} reflection
 */
const isBareTwin = (reflection) =>
  reflection.kindOf(ReflectionKind.Variable) &&
  !hasComment(reflection) &&
  /** @type {DeclarationReflection} */ (reflection.parent).children?.some(
    (other) => other !== reflection && other.name === reflection.name,
  )

/**
 * @param {DeclarationReflection} reflection
 * @param {string} prefix
 */
function titleOf(reflection, prefix) {
  if (reflection.kindOf(ReflectionKind.Constructor)) return `new ${prefix.slice(0, -1)}()`
  const isCallable = reflection.kindOf(ReflectionKind.FunctionOrMethod)
  // Users call the methods of a store on a variable, which sets them apart from `Store.open()`.
  const owner = prefix === 'Store.' && !reflection.flags.isStatic ? 'store.' : prefix
  const name = reflection.name.startsWith('[') ? owner.slice(0, -1) : owner
  return `${name}${reflection.name}${isCallable ? '()' : ''}`
}

/**
 * Returns the file of a declaration, below src/ and without its extension.
 *
 * @param {Section} section
 */
const sourceOf = ({ nodes }) =>
  relative(`${root}dist/src`, nodes[0]?.getSourceFile().fileName ?? '')
    .replaceAll('\\', '/')
    .replace(/\.d\.ts$/, '')
