// Provides the temporary folder and the database of `npm run shop:cluster`, and removes them when its input ends. It is a
// process of its own, so that this also happens after the others have been killed.
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { startPostgres } from './postgres.js'

export interface Sandbox {
  readonly folder: string
  readonly connectionString: string
}

process.title = 'shop-sandbox' // so that `killall node` spares it
const ended = new Promise((resolve) => {
  process.on('SIGTERM', resolve).stdin.on('close', resolve).resume()
})
process.stdout.on('error', () => {}) // its reader may have been killed

try {
  using cleanup = new DisposableStack()
  const connectionString = process.env.SHOP_JOURNAL || (await startPostgres(cleanup))
  const folder = mkdtempSync(join(tmpdir(), 'shop-'))
  cleanup.defer(() => rmSync(folder, { recursive: true, force: true, maxRetries: 5 }))
  process.send?.({ folder, connectionString } satisfies Sandbox, () => {})
  await ended
} catch (error) {
  console.error((error as Error).message)
  process.exitCode = 1
}
process.exit()
