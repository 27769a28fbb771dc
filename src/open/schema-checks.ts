// The last step of opening a program's store: the checks of its schemas, which may need its vault. Only a program that
// passes them records its renames.

import { closeStore } from '../core/close.js'
import type { StoreContext } from '../core/context.js'
import { recordConversions } from '../schemas/conversions/recording.js'
import { admitProgram, skipsSchemas } from '../schemas/opening.js'

export async function admitted(
  opening: Promise<StoreContext>,
  options: { readonly schemas?: unknown } | undefined,
): Promise<StoreContext> {
  const skips = options?.schemas === false
  const store = await opening
  skipsSchemas.set(store, skips)
  try {
    if (!skips) await admitProgram(store)
    await recordConversions(store)
    return store
  } catch (error) {
    await closeStore(store).catch(() => {})
    throw error
  }
}
