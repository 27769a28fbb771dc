// Starts the worker in mails.py, and a server through which it reaches the store.
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { Store } from 'tetralog'

/** In a clone, this module is compiled into dist/. */
const script = ['mails.py', '../../../examples/shop/mails.py']
  .map((name) => fileURLToPath(new URL(name, import.meta.url)))
  .find(existsSync)

/** Runs the worker until the signal is aborted. Does nothing if Python is not installed. */
export async function runPythonWorker(
  path: string,
  outbox: string,
  signal: AbortSignal,
): Promise<void> {
  if (script === undefined || spawnSync('python3', ['--version']).status !== 0) return
  const store = await Store.open(path, { shared: true, lockTimeoutMs: 30_000 })
  try {
    const { url, token } = await store.serve({ host: '127.0.0.1', port: 0 })
    if (signal.aborted) return
    const env = { ...process.env, TETRALOG_URL: url, TETRALOG_TOKEN: token, SHOP_OUTBOX: outbox }
    const python = spawn('python3', [script], { env, stdio: 'inherit' })
    signal.addEventListener('abort', () => python.kill())
    await once(python, 'exit')
  } finally {
    await store.close()
  }
}
