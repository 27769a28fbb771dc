// Declares the writer calls for what a store records about schemas.
import type { CallDeclaration } from '../core/calls/writer.js'

/** Sets the facts that have schemas. An empty list removes the record. */
export const SET_SCHEMA_FACTS: CallDeclaration<readonly string[], void> = {
  name: 'setSchemaFacts',
  action: 'forgetSchemas()',
  right: 'admin',
  writes: 'once',
}

/** Records the fingerprint of schemas that the stored events have been checked against. */
export const NOTE_CHECKED_SCHEMAS: CallDeclaration<string, void> = {
  name: 'noteCheckedSchemas',
  action: 'Recording that the schemas fit the stored events',
  right: 'append',
  writes: 'checkpoint',
}
