// The last step of opening a program's store: the checks of its schemas, which may need its vault. Only a program that
// passes them records its renames.

import { recordConversions } from '../features/conversions/recording.js'
import { admitProgram } from '../features/schemas/opening.js'
import { closeStore } from '../log/close.js'
import type { StoreContext } from '../log/context.js'

export async function admitted(
  opening: Promise<StoreContext>,
  options: { readonly schemas?: unknown } | undefined,
): Promise<StoreContext> {
  const skipsSchemas = options?.schemas === false
  const store = await opening
  store.skipsSchemas = skipsSchemas
  try {
    if (!skipsSchemas) await admitProgram(store)
    await recordConversions(store)
    return store
  } catch (error) {
    await closeStore(store).catch(() => {})
    throw error
  }
}
