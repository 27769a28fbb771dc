// Runs Standard Schema validators synchronously. A schema also judges the events that folds and handlers read, so an
// asynchronous one would repeat its lookups for each of them.

import { isAsyncFunction } from 'node:util/types'
import { memberPath } from '../../core/codec/json.js'
import { describe } from '../../core/errors/describe.js'
import { invalidArgument } from '../../core/errors/errors.js'
import { isThenable } from '../../core/loop/thenable.js'
import type { StandardSchemaResult, StandardSchemaV1 } from '../../types/index.js'
import { partialOutput } from './partial-output.js'
import { inputGuardOf } from './schema-input.js'
import { forEachPart } from './schema-parts.js'

export type Validation = StandardSchemaResult<unknown>

/** Thrown when a schema's own code has thrown. Every other error of a `Validator` means that the schema is unusable. */
export class CheckFailure extends Error {}

export interface Validator {
  validate(value: unknown): Validation
  /** Returns the output that a schema had built although it found issues, if its library tells. */
  partialOutput(value: unknown, verdict: Validation): unknown
}

/** The members of yup and zod that are outside the standard. */
interface LibrarySchema extends StandardSchemaV1 {
  validateSync?(value: unknown, options: object): unknown
  safeParse?(value: unknown): unknown
}

/** How zod and yup report that a synchronous run has met a promise. */
const MET_PROMISE = /during (a )?synchronous (parse|validate)/

/** The members in which zod and yup keep the functions of refinements, transforms and tests. */
const CHECKS = new Set(['fn', 'transform', 'test'])

function hasAsyncCheck(schema: StandardSchemaV1): boolean {
  let found = false
  if (['zod', 'yup'].includes(schema['~standard'].vendor))
    forEachPart(schema, (key, part) => {
      found ||= CHECKS.has(key) && isAsyncFunction(part)
    })
  return found
}

/** Throws if `given` is no schema, or is visibly asynchronous. Otherwise that shows when a payload reaches the check. */
export function validatorOf(fact: string, given: unknown): Validator {
  const argument = memberPath('options.schemas', [fact])
  const standard = (given as Partial<StandardSchemaV1> | null | undefined)?.['~standard']
  if (standard?.version !== 1 || typeof standard.validate !== 'function')
    throw invalidArgument(
      argument,
      `must be a schema that follows Standard Schema, as those of zod, valibot and arktype do, not ${describe(given)}`,
    )
  const schema = given as LibrarySchema
  const isYup = standard.vendor === 'yup' && typeof schema.validateSync === 'function'
  const asynchronous = (): Error =>
    invalidArgument(
      argument,
      'is asynchronous, but schemas also check the events that are read. Remove its asynchronous checks, and make their lookups before the append, as in store.execute(fold, entity, async (state) => { … })',
    )
  if (hasAsyncCheck(schema)) throw asynchronous()
  const guarded = inputGuardOf(schema)
  const run = (value: unknown): unknown => {
    const result = isYup ? validateYup(schema, value) : standard.validate(value)
    if (!isThenable(result)) return result
    result.then(undefined, () => {})
    // zod also answers with a promise if a synchronous check throws. This call throws that error.
    if (standard.vendor === 'zod') schema.safeParse?.(value)
    return result
  }
  const validate = (value: unknown): Validation => {
    let result: unknown
    try {
      result = run(guarded(value))
    } catch (cause) {
      if (MET_PROMISE.test(String(Object(cause).message))) throw asynchronous()
      throw new CheckFailure('A schema threw.', { cause })
    }
    if (isThenable(result)) throw asynchronous()
    if (typeof result === 'object' && result !== null)
      if ((result as Validation).issues || 'value' in result) return result as Validation
    const problem = `returned ${describe(result)}, but a schema must return a value or issues`
    throw invalidArgument(argument, problem)
  }
  try {
    validate(undefined)
  } catch (error) {
    if (!(error instanceof CheckFailure)) throw error
  }
  return {
    validate,
    partialOutput: (value, verdict) =>
      'value' in verdict ? verdict.value : partialOutput(schema, guarded(value)),
  }
}

interface YupError {
  readonly name?: string
  readonly message: string
  readonly path?: string
  /** `type` is set if the value has another type. The others have the fixed length of a list or a tuple. */
  readonly params?: {
    readonly type?: string
    readonly length?: number
    readonly spec?: { readonly types?: readonly unknown[] }
  }
  readonly inner: readonly YupError[]
}

/** The steps of a path such as `lines[0]["a.b"].sku`. */
const YUP_STEP = /\[(\d+)\]|\["(.*?)"\]|[^.[]+/g

/** yup's standard `validate()` is always asynchronous, even if no check is. */
function validateYup(schema: LibrarySchema, value: unknown): Validation {
  try {
    return { value: schema.validateSync?.(value, { abortEarly: false, disableStackTrace: true }) }
  } catch (thrown) {
    const error = thrown as YupError
    if (error?.name !== 'ValidationError') throw thrown
    const all = error.inner.length > 0 ? error.inner : [error]
    const issues = all.map(({ message, path, params }) => ({
      message,
      expected: params?.type,
      rule: params?.length ?? params?.spec?.types?.length,
      path: Array.from((path ?? '').matchAll(YUP_STEP), ([step, index, quoted]) =>
        index === undefined ? (quoted ?? step) : Number(index),
      ),
    }))
    return { issues }
  }
}
