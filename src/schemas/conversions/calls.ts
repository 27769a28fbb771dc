// Declares the writer calls for a store's record of renames and upcasts.

import type { CallDeclaration } from '../../core/calls/writer.js'
import type { ConversionRecord } from '../../core/read/conversion-record.js'

export const RECORD_CONVERSIONS: CallDeclaration<ConversionRecord, void> = {
  name: 'recordConversions',
  action: 'Recording the options formerly and upcast',
  right: 'append',
  writes: 'checkpoint',
  decides: true,
}

export const FORGET_CONVERSIONS: CallDeclaration<undefined, void> = {
  name: 'forgetConversions',
  action: 'forgetConversions()',
  right: 'admin',
  writes: 'once',
  decides: true,
}
