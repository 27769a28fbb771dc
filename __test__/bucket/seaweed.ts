// SeaweedFS, a real S3 server, in a temporary directory and on loopback. Nothing here needs vitest. A test file shares one:
//
//   describe.skipIf(!hasSeaweed)('… (needs weed)', () => {
//     let s3: Seaweed
//     beforeAll(async () => {
//       s3 = await startSeaweed()
//       return s3.stop
//     }, 90_000)
import { randomBytes } from 'node:crypto'
import { rmSync, writeFileSync } from 'node:fs'
import { request } from 'node:http'
import { join } from 'node:path'
import aws4 from 'aws4'
import { find, freePort, Server } from '../helpers/journal-servers.js'

const program = find('weed', [])
export const hasSeaweed = program !== undefined

export interface Keys {
  readonly accessKeyId: string
  readonly secretAccessKey: string
}

const keysOf = (name: string): Keys => ({
  accessKeyId: `key-of-the-${name}`,
  secretAccessKey: `secret/of+the-${name}`,
})

const BUCKET = 'tests'
/** Only the administrator may create buckets. SeaweedFS would do that for it at the first put, unlike S3. */
const ACTIONS = {
  administrator: ['Admin', 'Read', 'List', 'Write'],
  writer: ['Read', 'List', 'Write'],
  reader: ['Read', 'List'],
}
const LISTENERS = ['master', 'volume', 'filer', 's3'].flatMap((part) => [
  `${part}.port`,
  `${part}.port.grpc`,
])

export interface Seaweed {
  readonly endpoint: string
  readonly port: number
  /** They may read, list, write and delete. */
  readonly credentials: Keys
  /** They may only read and list. */
  readonly readOnly: Keys
  /** The variables that give `credentials` to another process. */
  readonly env: Readonly<Record<string, string>>
  /** To kill, restart, freeze or thaw it. */
  readonly server: Server
  /** Returns the URL of a prefix, by default a new one. `endpoint` may be that of a relay. */
  url(options?: { prefix?: string; endpoint?: string; bucket?: string }): string
  stop(): Promise<void>
}

export async function startSeaweed(): Promise<Seaweed> {
  if (program === undefined) throw new Error('weed is not installed.')
  const free = new Set<number>()
  while (free.size < LISTENERS.length) free.add(await freePort())
  const ports = [...free]
  const port = ports[LISTENERS.indexOf('s3.port')] ?? 0
  const command = (folder: string) => [
    ...[program, 'server', `-dir=${folder}`, '-ip=127.0.0.1', '-ip.bind=127.0.0.1'],
    ...['-master.telemetry=false', '-master.peers=none', '-master.volumeSizeLimitMB=512'],
    ...['-volume.max=100', '-s3', '-s3.port.iceberg=0', '-s3.config=identities.json'],
    ...LISTENERS.map((name, index) => `-${name}=${ports[index]}`),
  ]
  const server = new Server(port, command, async () => {
    await put(port, `/${BUCKET}`, '')
    // Version 4.18 takes one put, and then lets all others wait until it has run for 15 seconds.
    for (const key of ['first', 'second']) await put(port, `/${BUCKET}/ready/${key}`, key)
  })
  const identities = Object.entries(ACTIONS).map(([name, actions]) => {
    const { accessKeyId: accessKey, secretAccessKey: secretKey } = keysOf(name)
    return { name, actions, credentials: [{ accessKey, secretKey }] }
  })
  writeFileSync(join(server.folder, 'identities.json'), JSON.stringify({ identities }))
  const stop = async () => {
    await server.stop()
    // It leaves its Unix sockets behind.
    for (const [index, name] of LISTENERS.entries()) {
      const part = name.replace('.port', '').replace('.', '-')
      rmSync(`/tmp/seaweedfs-${part}-${ports[index]}.sock`, { force: true })
    }
  }
  await server.start().catch(async (error) => {
    await stop()
    throw error
  })
  const direct = `http://127.0.0.1:${port}`
  const credentials = keysOf('writer')
  return {
    endpoint: direct,
    port,
    credentials,
    readOnly: keysOf('reader'),
    env: {
      AWS_ACCESS_KEY_ID: credentials.accessKeyId,
      AWS_SECRET_ACCESS_KEY: credentials.secretAccessKey,
      AWS_EC2_METADATA_DISABLED: 'true',
    },
    server,
    url: ({ prefix = randomBytes(6).toString('hex'), endpoint = direct, bucket = BUCKET } = {}) =>
      `s3://${bucket}/${prefix.split('/').map(encodeURIComponent).join('/')}?endpoint=${endpoint}`,
    stop,
  }
}

/** A bucket that exists already is no failure. */
function put(port: number, path: string, body: string): Promise<void> {
  const unsigned = { service: 's3', host: `127.0.0.1:${port}`, method: 'PUT', path, body }
  const { headers } = aws4.sign(unsigned, keysOf('administrator'))
  const options = { method: 'PUT', headers, agent: false, signal: AbortSignal.timeout(30_000) }
  return new Promise((resolve, reject) => {
    request(`http://127.0.0.1:${port}${path}`, options, (response) => {
      const { statusCode } = response.resume()
      if (statusCode === 200 || statusCode === 409) resolve()
      else reject(new Error(`PUT ${path} was answered with ${statusCode}.`))
    })
      .on('error', reject)
      .end(body)
  })
}
