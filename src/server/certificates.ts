// The certificate of a server and its key.
import { createServer, type Server } from 'node:tls'
import { invalidArgument } from '../engine/errors.js'
import { readTexts, watchTexts } from './watched-files.js'

/** Gives a server that makes handshakes with the files as they are by then, and the function that ends this. */
export async function tlsServer(
  files: { readonly cert: string; readonly key: string },
  lookMs: number,
): Promise<{ server: Server; stop: () => void }> {
  const paths = [files.cert, files.key]
  const use = (server: Server, [cert = '', key = '']: readonly string[]): void => {
    try {
      // Node.js takes an empty text for none, and would then fail every handshake.
      if (cert === '' || key === '') throw new Error('a file is empty')
      server.setSecureContext({ cert, key })
    } catch (cause) {
      const problem = `must name a certificate and its key, in PEM and without a password, but ${paths.join(' and ')} are not (${(cause as Error).message})`
      throw invalidArgument('options.tls', problem, undefined, { cause })
    }
  }
  const texts = await readTexts(paths)
  const server = createServer({ ALPNProtocols: ['h2', 'http/1.1'] })
  use(server, texts)
  return { server, stop: watchTexts(paths, texts, lookMs, (changed) => use(server, changed)) }
}
