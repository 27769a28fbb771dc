// The certificate of a server and its key.
import { createPrivateKey, X509Certificate } from 'node:crypto'
import { createServer, type Server } from 'node:tls'
import { invalidArgument } from '../../base/errors.js'
import { clearInterval, dateNow, setInterval } from '../../base/platform.js'
import { warn } from '../../base/warnings.js'
import { readTexts, watchTexts } from './watched-files.js'

/** Returns a server that makes handshakes with the files as they are by then, and the function that ends this. */
export async function tlsServer(
  files: { readonly cert: string; readonly key: string },
  pollMs: number,
): Promise<{ server: Server; stop: () => void }> {
  const paths = [files.cert, files.key]
  const server = createServer({ ALPNProtocols: ['h2', 'http/1.1'] })
  /** The dates of the certificate in use, until they have been warned of. */
  let validity: { from: number; to: number } | undefined
  const checkDates = (): void => {
    const time = dateNow()
    if (validity === undefined || (validity.from <= time && time <= validity.to)) return
    const problem =
      time < validity.from
        ? `is not valid before ${new Date(validity.from).toISOString()}: check this machine's clock`
        : `expired at ${new Date(validity.to).toISOString()}: renew it`
    validity = undefined
    warn('TETRALOG_SERVER_FILE', `The certificate in ${files.cert} ${problem}. Clients refuse it.`)
  }
  const use = ([cert = '', key = '']: readonly string[]): void => {
    try {
      if (cert === '' || key === '') throw new Error('a file is empty')
      const leaf = new X509Certificate(cert)
      // OpenSSL compares the two only if their keys are of one type.
      if (!leaf.checkPrivateKey(createPrivateKey({ key, passphrase: '' }))) {
        throw new Error('the key does not belong to the certificate')
      }
      server.setSecureContext({ cert, key })
      validity = { from: Date.parse(leaf.validFrom), to: Date.parse(leaf.validTo) }
    } catch (cause) {
      const problem = `must name a certificate and its key, in PEM and without a password, but ${paths.join(' and ')} are not (${(cause as Error).message})`
      throw invalidArgument('options.tls', problem, undefined, { cause })
    }
    checkDates()
  }
  const texts = await readTexts(paths)
  use(texts)
  const stopWatching = watchTexts(paths, texts, pollMs, use)
  const timer = setInterval(checkDates, pollMs).unref()
  const stop = (): void => {
    stopWatching()
    clearInterval(timer)
  }
  return { server, stop }
}
