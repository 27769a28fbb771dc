// The two ways in which values reach the state log: directly through the engine, or over RPC.

import type { NativeStore } from '../addon/binding.js'
import { SET_VALUES } from '../calls/declared.js'
import type { Writer } from '../calls/writer.js'
import type { SetValues } from './state-log.js'

export function intoEngine(native: NativeStore): SetValues {
  return (values, fencingTokens) =>
    native.stateSet(
      values.map(({ kind }) => kind),
      values.map(({ name }) => name),
      values.map(({ value }) => value),
      values.map(({ dependsOn }) => dependsOn),
      fencingTokens,
    )
}

export const overRpc =
  (writer: Writer): SetValues =>
  (values) =>
    writer.call(SET_VALUES, values)
