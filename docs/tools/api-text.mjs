// @ts-check
// Writes the pages of the API reference. A section has a declaration as TypeScript shows it, its comment, and links to its types.
import ts from 'typescript'
import { blocks, code, codeBlock, manualLink, page, table } from './markdown.mjs'

/** @import { CommentDisplayPart, DeclarationReflection, SignatureReflection } from 'typedoc' */
/** @import { ApiModel, Page, Section } from './api-model.mjs' */
/** @typedef {(parts: CommentDisplayPart[]) => string} RenderParts */

const SOURCE = 'the TSDoc comments in src/'
/** A signature that is longer gets a line for each parameter. */
const MAX_WIDTH = 80

/** @param {ApiModel} model */
export function indexText(model) {
  /** @param {boolean} isMain */
  const rows = (isMain) =>
    model.pages
      .filter(({ entry }) => (entry === 'tetralog') === isMain)
      .map(({ file, title, summary }) => [`[${title}](${file}.md)`, summary])
  const names = model.pages.map(({ file, title, exported }) => {
    const links = exported
      .toSorted((a, b) => a.title.localeCompare(b.title, 'en'))
      .map((section) => `[${code(section.title)}](${model.urlOf(section.reflection)})`)
    return `- **[${title}](${file}.md):** ${[...new Set(links)].join(', ')}`
  })
  return page('API', SOURCE, [
    'These pages describe every export of the package, with the same comments that your editor shows. Most work begins with the class [`Store`](store.md).',
    '## The main entry point',
    "Import these from `'tetralog'`.",
    table(['page', 'contents'], rows(true)),
    '## Other entry points',
    table(['import from', 'purpose'], rows(false)),
    '## All exports',
    names.join('\n'),
  ])
}

/**
 * @param {ApiModel} model
 * @param {Page} content
 * @param {RenderParts} render
 */
export function pageText(model, content, render) {
  const { file, title, summary, entry, exported, helpers, reexported } = content
  const text = page(title, SOURCE, [
    `${summary} Import from \`'${entry}'\`. The [index](README.md) lists all exports.`,
    reexported.length > 0 && `This entry point also exports ${linksTo(model, reexported)}.`,
    ...[...exported, ...helpers].flatMap((section) => [
      `## ${code(section.title)}`,
      helpers.includes(section) && '*This type is not exported. It appears in other signatures.*',
      bodyOf(model, section, render),
      section.inherited.length > 0 && `Inherits ${linksTo(model, section.inherited)}.`,
      ...section.members.flatMap((member) => [
        `### ${code(member.title)}`,
        bodyOf(model, member, render),
      ]),
    ]),
  ])
  return text.replaceAll(`](${file}.md#`, '](#')
}

/**
 * @param {ApiModel} model
 * @param {readonly DeclarationReflection[]} reflections
 */
const linksTo = (model, reflections) =>
  [...new Set(reflections.map((one) => `[${code(one.name)}](${model.urlOf(one)})`))].join(', ')

/**
 * @param {ApiModel} model
 * @param {Section} section
 * @param {RenderParts} render
 */
function bodyOf(model, { reflection, nodes, members }, render) {
  // An interface may also be callable. Those signatures have no names, so they are shown like overloads.
  const calls = nodes.flatMap((node) =>
    ts.isInterfaceDeclaration(node) ? node.members.filter(ts.isCallSignatureDeclaration) : [],
  )
  const signatures = reflection.getNonIndexSignatures()
  const overloads = calls.length > 0 ? calls : nodes
  /** @type {Map<string, string[]>} Overloads with the same comment share a code block. */
  const groups = new Map()
  if (calls.length > 0)
    groups.set(
      commentOf(reflection, render),
      nodes.map((node) => sourceOf(node, true)),
    )
  let comment = ''
  for (const [index, node] of overloads.entries()) {
    comment = commentOf(signatures[index], render) || comment || commentOf(reflection, render)
    groups.set(comment, [...(groups.get(comment) ?? []), sourceOf(node, members.length > 0)])
  }
  const shown = [...nodes.flatMap((node) => partsShownOf(node, members.length > 0)), ...calls]
  const types = [...model.typesIn(shown)].filter(([, url]) => url !== model.urlOf(reflection))
  return blocks([
    ...[...groups].flatMap(([text, sources]) => [codeBlock('ts', sources.join('\n')), text]),
    types.length > 0 &&
      `Types: ${types.map(([name, url]) => `[${code(name)}](${url})`).join(', ')}`,
  ])
}

/**
 * Returns the parts of a declaration that its own section shows, which excludes members that have sections of their own.
 *
 * @param {ts.Declaration} node
 * @param {boolean} hasMembers
 * @returns {readonly ts.Node[]}
 */
function partsShownOf(node, hasMembers) {
  if (!hasMembers) return [node]
  if (!ts.isInterfaceDeclaration(node) && !ts.isClassDeclaration(node)) return []
  return [...(node.typeParameters ?? []), ...(node.heritageClauses ?? [])]
}

/**
 * Returns the text of a declaration. Comments within it are kept, because nested fields have no sections.
 *
 * @param {ts.Declaration} node
 * @param {boolean} hasMembers
 */
function sourceOf(node, hasMembers) {
  if (ts.isVariableDeclaration(node))
    return `const ${hasMembers ? node.name.getText() : textOf(node)}`
  if (hasMembers && (ts.isInterfaceDeclaration(node) || ts.isClassDeclaration(node)))
    return textOf(node, node.getStart(), node.members.pos - 1)
  const text = textOf(node)
  if (!ts.isFunctionLike(node) || text.length <= MAX_WIDTH) return text
  const { typeParameters, parameters, type } = node
  /** @param {readonly ts.Node[]} list */
  const lines = (list) =>
    `\n${list.map((one) => `  ${textOf(one).replaceAll('\n', '\n  ')}`).join(',\n')}\n`
  const name = textOf(node, node.getStart(), (typeParameters ?? parameters).pos - 1)
  const inline = typeParameters ? `<${typeParameters.map((one) => textOf(one)).join(', ')}>` : ''
  const fits = name.length + inline.length <= MAX_WIDTH
  const generics = fits || !typeParameters ? inline : `<${lines(typeParameters)}>`
  const list = parameters.length > 0 ? lines(parameters) : ''
  return `${name}${generics}(${list})${type ? `: ${textOf(type)}` : ''}`
}

/**
 * Returns source text in the style of the project, without the words and the indentation that a .d.ts file adds.
 *
 * @param {ts.Node} node
 */
function textOf(node, start = node.getStart(), end = node.end) {
  const { text } = node.getSourceFile()
  const indentation = /^ */.exec(text.slice(text.lastIndexOf('\n', start) + 1))?.[0].length ?? 0
  return text
    .slice(start, end)
    .replace(/^(export )?(declare )?/, '')
    .replaceAll(/\r?\n( *)/g, (_, { length }) => {
      const depth = Math.max(length - indentation, 0)
      return `\n${' '.repeat(Math.floor(depth / 4) * 2 + (depth % 4))}`
    })
    .replaceAll(/;$/gm, '')
    .trim()
}

/**
 * Returns the comment of a declaration or a signature, with its parameters and its other tags.
 *
 * @param {DeclarationReflection | SignatureReflection | undefined} reflection
 * @param {RenderParts} render
 */
function commentOf(reflection, render) {
  if (reflection?.comment === undefined) return ''
  const { summary, blockTags } = reflection.comment
  /** @param {CommentDisplayPart[]} parts */
  const markdown = (parts) => render(parts.map(prepared)).trim()
  /** @param {string} text */
  const item = (text) => `- ${text.replaceAll(/\n *(?=.)/g, '\n  ')}`
  const parameters = [
    ...(reflection.typeParameters ?? []),
    ...((reflection.isSignature() && reflection.parameters) || []),
  ].flatMap(({ name, comment }) =>
    comment ? item(`${code(name)}: ${markdown(comment.summary)}`) : [],
  )
  const tags = blockTags.map(({ tag, content }) => {
    const label = tag === '@defaultValue' ? 'Default' : tag.charAt(1).toUpperCase() + tag.slice(2)
    const text = markdown(content).replace(/(?<!\n)\n```ts/, '\n$&')
    return `**${label}:**${/^(```|- )/.test(text) ? '\n\n' : ' '}${text}`
  })
  return blocks([markdown(summary), parameters.join('\n'), ...tags])
}

const MANUAL_PATH = /\bdocs\/[\w/-]+\.md(?:#[\w-]+)?/g

/**
 * Turns the paths of the manual into links, and shows the names in `{@link}` as code.
 *
 * @param {CommentDisplayPart} part
 * @returns {CommentDisplayPart}
 */
function prepared(part) {
  if (part.kind === 'inline-tag')
    return /^[\w.#()]+$/.test(part.text) ? { ...part, tag: '@linkcode' } : part
  if (part.kind === 'code' && !/^`docs\/\S+\.md\S*`$/.test(part.text)) return part
  const text = part.kind === 'code' ? part.text.slice(1, -1) : part.text
  return {
    kind: 'text',
    text: text
      .replaceAll('<', '\\<')
      .replaceAll(MANUAL_PATH, (path) => manualLink(path, 'docs/reference/api')),
  }
}
