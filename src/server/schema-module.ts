// Loads the module with a server's schemas.
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { describe, framesOf, messageOf } from '../core/errors/describe.js'
import { invalidArgument, withArgumentNamed } from '../core/errors/errors.js'
import { warn } from '../core/health/warnings.js'
import { within } from '../core/loop/time.js'
import { conversionOf } from '../core/read/conversion.js'
import { checkRenames } from '../core/read/renames.js'
import {
  checkClearFacts,
  checkOwnDeclarations,
  type Declarations,
} from '../personal/read/declarations.js'
import { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'

const LOADING_MS = 30_000

/**
 * Keeps a schema from ending this thread. An asynchronous check of zod shows only when a payload reaches it, and before
 * version 4.7 zod then drops its promise, so a check that throws is an unhandled rejection.
 */
export function surviveRejections(): void {
  process.on('unhandledRejection', (error) => {
    const advice = 'remove its asynchronous checks'
    warn(
      'TETRALOG_HANDLER_FAILED',
      `A promise was rejected, probably in a schema: ${advice}.${framesOf(error)}`,
    )
  })
}

interface Exports {
  readonly default?: object
  readonly encrypted?: unknown
  readonly personal?: unknown
  readonly clear?: unknown
  readonly formerly?: unknown
}

/** A module that was compiled to CommonJS has all its exports inside the default one, and the compiler's mark beside them. */
function exportsOf(module: Exports): Exports {
  const inner = module.default as (Exports & { readonly __esModule?: unknown }) | undefined
  return inner?.__esModule === true ? inner : module
}

/**
 * Returns the schemas that a server validates payloads with: those of the module at `path`, and the store's declarations of
 * personal data.
 */
export async function loadSchemas(
  path: string | undefined,
  ofStore?: Declarations,
): Promise<PayloadSchemas | undefined> {
  if (path === undefined)
    return ofStore && new PayloadSchemas(undefined, { encrypted: new Set(), personal: ofStore })
  const refused = (problem: string): Error =>
    invalidArgument('options.schemas', `names ${path}, ${problem.replace(/\.$/, '')}`)
  const loading: Promise<Exports> = import(pathToFileURL(path).href)
  const module = await within(LOADING_MS, loading, undefined).catch((error: unknown) => {
    const advice = /\.[cm]?ts$/.test(path) ? '. Compile it to JavaScript first' : ''
    throw refused(`which cannot be loaded: ${messageOf(error)}${advice}`)
  })
  if (module === undefined) throw refused(`which has not loaded in ${LOADING_MS / 1000} seconds`)
  const { default: byFact, encrypted = [], personal, clear, formerly } = exportsOf(module)
  const example = "write 'export default { placed: schema }'"
  if (byFact === undefined) throw refused(`which has no default export: ${example}`)
  let schemas: PayloadSchemas
  try {
    const declared =
      personal === undefined
        ? new Map()
        : checkOwnDeclarations(personal, 'personal', checkRenames(formerly, 'formerly'))
    schemas = new PayloadSchemas(byFact, {
      encrypted: new Set(Array.isArray(encrypted) ? encrypted : []),
      personal: new Map([...declared, ...(ofStore ?? [])]),
      clear: checkClearFacts(clear, 'clear', declared),
      conversion: conversionOf(undefined, formerly),
    })
  } catch (error) {
    const exportOf = (argument: string): string =>
      argument.replace('options.schemas', 'default').replace('options.', '')
    throw refused(`whose export ${withArgumentNamed(error as Error, exportOf)}`)
  }
  const facts = Object.keys(byFact)
  if (facts.length === 0) throw refused(`which exports no schema: ${example}`)
  if (!Array.isArray(encrypted) || !encrypted.every((fact) => facts.includes(fact)))
    throw refused(
      `whose export encrypted must list facts that have schemas, not ${describe(encrypted)}`,
    )
  const unknown = Object.keys(personal ?? {}).find((fact) => !facts.includes(fact))
  if (unknown !== undefined)
    throw refused(`whose export personal declares '${unknown}', for which there is no schema`)
  return schemas
}
