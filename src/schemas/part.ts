// Validates payloads against a program's schemas (payloads/). Schemas are code, so a store records only which facts have
// them (records.ts), and the program's renames and upcasts (conversions/), for the processes that lack that code.
//
// What must stay true: no interface stores a payload of such a fact without validating it, unless its program has opted
// out.

import type { Part } from '../core/part.js'
import { handle, handleOnce } from '../core/part.js'
import { updateIndexes } from '../indexes/managing.js'
import { declarationRecord } from '../personal/declaring/declaration-record.js'
import { NOTE_CHECKED_SCHEMAS, SET_SCHEMA_FACTS } from './calls.js'
import { FORGET_CONVERSIONS, RECORD_CONVERSIONS } from './conversions/calls.js'
import { programSchemas } from './payloads/payload-schemas.js'
import { noteCheckedSchemas, setSchemaFacts } from './records.js'

export const SCHEMAS: Part = {
  attach({ queue, session }) {
    const schemas = programSchemas(queue)
    if (schemas !== undefined) schemas.conversions ??= session.conversions
  },
  handlers: [
    handleOnce(SET_SCHEMA_FACTS, setSchemaFacts),
    handle(NOTE_CHECKED_SCHEMAS, noteCheckedSchemas),
    // The conversions are stored together with the declaration of personal data, whose fields they rename.
    handle(RECORD_CONVERSIONS, async (context, record) => {
      await declarationRecord(context).recordConversions(record)
      await updateIndexes(context)
    }),
    handleOnce(FORGET_CONVERSIONS, (context, _, effect) =>
      declarationRecord(context).forgetConversions(effect),
    ),
  ],
}
