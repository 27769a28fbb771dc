// @ts-check
// Installs the programs that tests and checks use. Tests skip themselves without them, so a failure here fails the run.
import { execFileSync, spawnSync } from 'node:child_process'
import { existsSync, readdirSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { cached } from '../cache.mjs'
import { step } from '../steps.mjs'

/** Debian's packages, by a command that each one provides. */
const DEBIAN = {
  jq: 'jq',
  bindfs: 'bindfs',
  zstd: 'zstd',
  curl: 'curl',
  openssl: 'openssl',
  nginx: 'nginx-light',
  chromium: 'chromium',
  pgbouncer: 'pgbouncer',
  'nats-server': 'nats-server',
}
/** Installing these starts a service, which is stopped again because the tests start their own servers. */
const SERVICES = {
  'nginx-light': 'nginx',
  postgresql: 'postgresql',
  pgbouncer: 'pgbouncer',
  'nats-server': 'nats-server',
}

/** conda-forge's packages, for what Debian lacks. SeaweedFS is the S3 server for the tests of buckets. */
const CONDA = {
  weed: 'seaweedfs=4.18',
  actionlint: 'actionlint=1.7.12',
  'cargo-deny': 'cargo-deny=0.19.0',
}

const PYTHON = [
  'grpcio==1.86.1',
  'grpcio-tools==1.86.1',
  'cryptography==51.0.1',
  'blake3==1.0.12',
  'zstandard==0.26.0',
]

/** @param {string} command */
const isOnPath = (command) =>
  (process.env.PATH ?? '').split(delimiter).some((folder) => existsSync(join(folder, command)))

/** @param {string} folder */
function addToPath(folder) {
  process.env.PATH += `${delimiter}${folder}`
}

/** @type {(what: string, command: string[]) => Promise<void>} */
async function install(what, command) {
  if (!(await step(`Install ${what}`, command))) throw new Error(`The run needs ${what}.`)
}

function hasPostgres() {
  const folder = '/usr/lib/postgresql'
  const versions = existsSync(folder) ? readdirSync(folder) : []
  return (
    isOnPath('postgres') || versions.some((one) => existsSync(join(folder, one, 'bin/postgres')))
  )
}

const missingPython = () =>
  spawnSync('python3', ['-c', 'import ensurepip, pip']).status === 0
    ? []
    : ['python3-pip', 'python3-venv']

/**
 * Installs as root, or through sudo without a password.
 *
 * @param {readonly string[]} packages
 */
async function installWithApt(packages) {
  if (packages.length === 0) return
  const stops = Object.entries(SERVICES)
    .filter(([name]) => packages.includes(name))
    .map(([, service]) => `service ${service} stop; systemctl disable ${service};`)
  // An unrelated source that cannot be reached makes the update fail, but not the installation.
  const script = `apt-get update
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ${packages.join(' ')} || exit
    ${stops.join(' ')} true`
  const sudo = process.getuid?.() === 0 ? [] : ['sudo', '-n']
  await install(packages.join(', '), [...sudo, 'sh', '-c', script])
}

async function installFromDebian() {
  // Debian puts servers there, and leaves it out of the PATH of users other than root.
  addToPath('/usr/sbin')
  const missing = Object.entries(DEBIAN).flatMap(([command, name]) =>
    isOnPath(command) ? [] : name,
  )
  await installWithApt([...missing, ...(hasPostgres() ? [] : ['postgresql']), ...missingPython()])
}

async function installFromConda() {
  for (const [command, name] of Object.entries(CONDA)) {
    if (isOnPath(command)) continue
    const folder = await cached(command, [name], (to) => {
      if (!isOnPath('micromamba'))
        throw new Error(`The run needs ${command}: install it, or micromamba, which fetches it.`)
      return install(name, [
        'micromamba',
        'create',
        '-y',
        '-p',
        join(to, 'env'),
        '-c',
        'conda-forge',
        name,
      ])
    })
    addToPath(join(folder, 'env/bin'))
  }
}

async function installPythonLibraries() {
  const python = execFileSync('python3', ['-c', 'import sys; print(sys.executable, sys.version)'])
  const script = `python3 -m venv "$0" && "$0/bin/python" -m pip install ${PYTHON.join(' ')}`
  const folder = await cached('python', [`${python}`, ...PYTHON], (to) =>
    install("Python's libraries", ['sh', '-c', script, to]),
  )
  process.env.TETRALOG_PYTHON = join(folder, 'bin/python')
}

/** Returns the running installations for `.ci/run`, which set the variables that the tests read. */
export const installPrograms = () => [
  installFromDebian().then(installPythonLibraries),
  installFromConda(),
]

/** Installs what `.ci/nightly` needs. */
export async function installNightlyPrograms() {
  await installWithApt(missingPython())
  const name = 'cargo-fuzz@0.13.2'
  const folder = await cached('cargo-fuzz', [name], (to) =>
    install(name, ['cargo', 'install', name, '--locked', '--root', to]),
  )
  addToPath(join(folder, 'bin'))
}
