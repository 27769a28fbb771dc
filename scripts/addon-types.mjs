// @ts-check
// Generates src/core/addon/addon.ts, the TypeScript declarations of the addon, from the `#[napi]` items in crates/node.
// With `--check` it changes nothing, and fails if the file is out of date.
//
// napi-derive writes one definition for each item while Cargo checks the crate. This script joins the definitions, and
// tightens the types:
//
// - The aliases `AsyncWork<T, J>` and `WriteTask<T, J>` become `Promise<J>`, and `Step<T, J>` becomes `Promise<J | boolean>`.
// - An `Option` argument becomes a required `T | undefined`, so that no caller forgets it. With `ts_arg_type`, a trailing
//   one stays optional. An `Option` result becomes `T | null`.
// - Fields, getters, and the arrays in arguments and fields are read-only.
// - A class becomes an interface, and its constructor and static methods become a member of `Addon`.
//
// Where that is not precise enough, set `ts_type`, `ts_arg_type`, `ts_args_type` or `ts_return_type` on the Rust item.
import { execFileSync } from 'node:child_process'
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { fail, root, run } from './run.mjs'

const CRATE = 'tetralog-node'
const TARGET = 'src/core/addon/addon.ts'

/** @typedef {{ kind: string, name: string, js_doc: string, def: string }} Definition */
/** @typedef {{ doc: string, code: string }} Member */

/** @returns {Promise<Definition[]>} */
async function readDefinitions() {
  // napi's build script watches this variable, so a new folder makes Cargo expand the macros again.
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-addon-types-'))
  const env = { NAPI_TYPE_DEF_TMP_FOLDER: folder }
  const code = await run('cargo', ['check', '--quiet', '-p', CRATE], { env })
  const text = code === 0 ? readFileSync(join(folder, CRATE), 'utf8') : undefined
  rmSync(folder, { recursive: true })
  if (text === undefined) fail(`${CRATE} did not compile, so its types could not be read.`)
  return text
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line))
}

/** @typedef {(args: string[]) => string} Replacement */

/**
 * Replaces generic types, innermost first. A replacement gets the type arguments.
 *
 * @param {string} code
 * @param {Record<string, Replacement>} replacements
 * @returns {string}
 */
function replaceGenerics(code, replacements) {
  const last = [...code.matchAll(/(\w+)</g)].findLast(([, name = '']) => name in replacements)
  if (last === undefined) return code
  const args = ['']
  let end = last.index + last[0].length
  for (let depth = 0; depth > 0 || code[end] !== '>'; end++) {
    const character = code.charAt(end)
    if (character === '') fail(`A generic type is not closed: ${code}`)
    if ('<[('.includes(character)) depth++
    if ('>])'.includes(character)) depth--
    if (character === ',' && depth === 0) args.push('')
    else args[args.length - 1] += character
  }
  const replace = /** @type {Replacement} */ (replacements[last[1] ?? ''])
  const replaced = code.slice(0, last.index) + replace(args) + code.slice(end + 1)
  return replaceGenerics(replaced, replacements)
}

/** napi writes this for an `Option` wherever it assumes an argument, which includes the type arguments of our aliases. */
const OPTION = ' | undefined | null'

/** @type {Replacement} */
const promise = ([, result = '']) => `Promise<${result.trim() === 'undefined' ? 'void' : result}>`

/** @param {string} code */
const resultType = (code) =>
  replaceGenerics(code.replaceAll(OPTION, ' | null'), {
    AsyncWork: promise,
    WriteTask: promise,
    Step: ([, result]) => `Promise<${result} | boolean>`,
    Array: ([item]) => `(${item})[]`,
  })

/** @param {string} code */
const withReadonlyArrays = (code) =>
  replaceGenerics(code, { Array: ([item]) => `readonly (${item})[]` })

/** @param {string} code */
const parameterList = (code) =>
  withReadonlyArrays(
    code
      .replace(/\?(: [^:]+ \| undefined \| null)/g, '$1')
      .replaceAll(OPTION, ' | undefined')
      .replace(/: Out\b/g, ': Uint8Array'),
  )

/**
 * Converts a method or function, such as `name(a: A): R`.
 *
 * @param {string} code
 */
function signature(code) {
  // Parameters may be callbacks, and results may have methods, so the list ends at the first `): `.
  const [, parameters = code, result] = /^(.*?\)): (.*)$/.exec(code) ?? []
  return parameterList(parameters) + (result === undefined ? '' : `: ${resultType(result)}`)
}

/**
 * Rewrites Rust names in a doc comment, such as `is_cold` or `read_now()`, as JavaScript spells them.
 *
 * @param {string} doc
 */
const tsdoc = (doc) =>
  doc.replace(/`[a-z_]+(\(\))?`/g, (name) => name.replace(/_(.)/g, (_, next) => next.toUpperCase()))

/**
 * Splits the body of a definition, which has one line of code for each member.
 *
 * @param {Definition} definition
 * @returns {Member[]}
 */
const membersOf = ({ def }) =>
  [...def.matchAll(/(\/\*\*[\s\S]*?\*\/\n)?(.+)/g)].map(([, doc = '', code = '']) => ({
    doc,
    code: code.trim(),
  }))

/** @param {readonly Member[]} members */
const block = (members) => `{\n${members.map(({ doc, code }) => tsdoc(doc) + code).join('\n')}\n}`

/** @param {readonly Definition[]} definitions */
function declarations(definitions) {
  /** @type {string[]} */
  const types = []
  /** @type {Member[]} */
  const addon = []
  for (const definition of definitions.toSorted((a, b) => a.name.localeCompare(b.name, 'en'))) {
    const { kind, name, js_doc: doc, def } = definition
    if (kind === 'fn') {
      addon.push({ doc, code: signature(def.replace(/^function /, '')) })
    } else if (kind === 'string_enum') {
      types.push(`${tsdoc(doc)}export type ${name} = ${def.match(/'\w+'/g)?.join(' | ')}`)
    } else if (kind === 'interface') {
      const fields = membersOf(definition).map(({ doc, code }) => ({
        doc,
        code: `readonly ${withReadonlyArrays(code.replaceAll(OPTION, ' | null'))}`,
      }))
      types.push(`${tsdoc(doc)}export interface ${name} ${block(fields)}`)
    } else if (kind === 'struct') {
      const members = definitions
        .filter((other) => other.kind === 'impl' && other.name === name)
        .flatMap(membersOf)
      /** @type {Member[]} */
      const methods = []
      /** @type {Member[]} */
      const statics = []
      for (const { doc, code } of members) {
        const typed = signature(code)
        if (code.startsWith('static ')) statics.push({ doc, code: typed.replace('static ', '') })
        else if (code.startsWith('constructor('))
          statics.push({ doc, code: `${typed.replace('constructor', 'new')}: ${name}` })
        else methods.push({ doc, code: typed.replace(/^get (\w+)\(\)/, 'readonly $1') })
      }
      types.push(`${tsdoc(doc)}export interface ${name} ${block(methods)}`)
      if (statics.length > 0) addon.push({ doc: '', code: `readonly ${name}: ${block(statics)}` })
    } else if (kind !== 'impl') {
      fail(`${name} is a napi item of the kind '${kind}', which this script cannot declare yet.`)
    }
  }
  return [
    '// Generated from crates/node by `node scripts/addon-types.mjs`. Do not edit: change the Rust source instead.',
    ...types,
    `/** The exports of the addon. */\nexport interface Addon ${block(addon)}\n`,
  ].join('\n\n')
}

/**
 * napi falls back to these types when it cannot tell the real one, and the compiler would accept them.
 *
 * @param {string} code
 */
function refuseVagueTypes(code) {
  const vague = /^(?!\s*\/?\*|\/\/).*(: |<)(any|unknown|object)\b.*$/m.exec(code)
  if (vague !== null) fail(`Set ts_return_type or ts_arg_type in Rust for: ${vague[0].trim()}`)
}

const { values } = parseArgs({ options: { check: { type: 'boolean' } } })
const biome = `${root}node_modules/@biomejs/biome/bin/biome`
const text = execFileSync(process.execPath, [biome, 'format', `--stdin-file-path=${TARGET}`], {
  cwd: root,
  input: declarations(await readDefinitions()),
  encoding: 'utf8',
})
refuseVagueTypes(text)
const path = `${root}${TARGET}`
if (!values.check) writeFileSync(path, text)
else if (!existsSync(path) || readFileSync(path, 'utf8') !== text)
  fail(`${TARGET} is out of date: run "node scripts/addon-types.mjs".`)
