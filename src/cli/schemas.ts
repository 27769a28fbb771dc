// The options with which commands that append name their schemas.
import type { PayloadSchemas } from '../schemas/payloads/payload-schemas.js'
import { moduleOf } from '../server/program/options.js'
import { type OptionValues, UsageError } from './command.js'
import { withFlag } from './flag-names.js'

export const SCHEMAS = {
  schemas: {
    type: 'string',
    once: true,
    value: 'MODULE',
    help: "validate all appends with this module's default export, a schema for each fact",
  },
  'no-schemas': {
    type: 'boolean',
    help: 'append without validation, although a program of the store has schemas',
  },
} as const

type Values = OptionValues<typeof SCHEMAS>

/** Returns the path of the module, or false for `--no-schemas`. */
export function schemasFlagOf(values: Values): string | false | undefined {
  if (!values['no-schemas']) return values.schemas
  if (values.schemas === undefined) return false
  throw new UsageError('--schemas and --no-schemas exclude each other: pass one')
}

export const withSchemasFlag = (error: unknown): string =>
  withFlag(error, (argument) => argument.replace('options.schemas', '--schemas'))

export async function schemasIn(path: string): Promise<PayloadSchemas | undefined> {
  const { loadSchemas } = await import('../server/schema-module.js')
  try {
    return await loadSchemas(moduleOf(path))
  } catch (error) {
    throw new UsageError(withSchemasFlag(error))
  }
}
