// A private PostgreSQL server, from the programs that are installed. A real shop would be given the URL of its database.
import { execFileSync } from 'node:child_process'
import { randomUUID } from 'node:crypto'
import { once } from 'node:events'
import * as fs from 'node:fs'
import { type AddressInfo, createServer } from 'node:net'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'

/** Debian, Red Hat, Homebrew, MacPorts, Postgres.app and Windows keep the server's programs off the PATH. */
const USUAL_PLACES = [
  '/usr/lib/postgresql/*/bin',
  '/usr/pgsql-*/bin',
  '/{opt/homebrew,usr/local,home/linuxbrew/.linuxbrew}/opt/postgresql*/bin',
  '/opt/local/lib/postgresql*/bin',
  '/Applications/Postgres.app/Contents/Versions/*/bin',
  'C:/Program Files/PostgreSQL/*/bin',
]
const SERVER = process.platform === 'win32' ? 'postgres.exe' : 'postgres'

/** The folder with PostgreSQL's programs, if it is installed. */
export const programs = [
  ...(process.env.PATH ?? '').split(delimiter),
  ...fs.globSync(USUAL_PLACES).sort().reverse(),
].find((folder) => fs.existsSync(join(folder, SERVER)))

async function freePort(): Promise<number> {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  const { port } = server.address() as AddressInfo
  await once(server.close(), 'close')
  return port
}

/** Returns the server's URL. Disposing of `cleanup` stops the server, and deletes its data. */
export async function startPostgres(cleanup: DisposableStack): Promise<string> {
  if (programs === undefined)
    throw new Error(
      "PostgreSQL is not installed. Install it with 'apt install postgresql' or 'brew install postgresql', or set SHOP_JOURNAL to the URL of a database.",
    )
  // PostgreSQL refuses to run as root, and another user may be unable to enter root's TMPDIR.
  const idOf = (flag: string) => Number(execFileSync('id', [flag, 'nobody']))
  const user = process.getuid?.() === 0 ? { uid: idOf('-u'), gid: idOf('-g') } : undefined
  const cwd = fs.mkdtempSync(join(user ? '/tmp' : tmpdir(), 'shop-postgres-'))
  cleanup.defer(() => fs.rmSync(cwd, { recursive: true, force: true, maxRetries: 5 }))
  if (user) fs.chownSync(cwd, user.uid, user.gid)
  const run = (program: string, words: string) =>
    execFileSync(join(programs, program), ['-D', 'data', ...words.split(' ')], {
      ...user,
      cwd,
      stdio: ['ignore', 'ignore', 'inherit'],
    })

  const password = randomUUID()
  fs.writeFileSync(join(cwd, 'password'), password)
  if (user) fs.chownSync(join(cwd, 'password'), user.uid, user.gid)
  run('initdb', '-U shop --pwfile password -A scram-sha-256 -E UTF8 --no-locale --no-sync')
  const port = await freePort()
  const settings = `port = ${port}\nlisten_addresses = '127.0.0.1'\nunix_socket_directories = ''\n`
  fs.appendFileSync(join(cwd, 'data/postgresql.conf'), settings)
  run('pg_ctl', 'start -l log')
  cleanup.defer(() => run('pg_ctl', 'stop -m immediate'))
  console.log(`PostgreSQL listens on port ${port}, and keeps its data in ${cwd}`)
  return `postgres://shop:${password}@127.0.0.1:${port}/postgres`
}
