// Projects like those of users, each in a folder of its own, with the package installed.
import { spawn } from 'node:child_process'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { cached } from '../../scripts/cache.mjs'

export const root = fileURLToPath(new URL('../..', import.meta.url))
const readme = readFileSync(`${root}README.md`, 'utf8')

function firstBlock(language: string) {
  return new RegExp(`^\`\`\`${language}\\n([^]*?)^\`\`\``, 'm').exec(readme)?.[1] ?? ''
}

/** The first example of the README, and its output. */
export const example = firstBlock('js')
export const printed = firstBlock('text')

/** The environment of a new terminal, without the variables that npm and vitest have set. Telemetry is switched off. */
export const environment = {
  ...Object.fromEntries(
    Object.entries(process.env).filter(
      ([name]) => !/^(npm_|vitest|node_env|node_options)/i.test(name),
    ),
  ),
  NEXT_TELEMETRY_DISABLED: '1',
  DO_NOT_TRACK: '1',
}

/** Runs a command to its end, and gives its output. If the command fails, the output is thrown. */
export function run(folder: string, command: string, ...args: string[]): Promise<string> {
  const child = spawn(command, args, {
    cwd: folder,
    env: environment,
    stdio: ['ignore', 'pipe', 'pipe'],
  })
  let output = ''
  let errors = ''
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    output += text
  })
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    errors += text
  })
  return new Promise((resolve, reject) => {
    child.on('error', reject)
    child.on('close', (code) => {
      if (code === 0) resolve(output)
      else reject(new Error(`${command} ${args.join(' ')}: ${code}\n${output}${errors}`))
    })
  })
}

const folders: string[] = []

/** Makes a project like `npm init -y`, with the README's example. */
export function project(manifest: object = {}): string {
  const folder = mkdtempSync(join(tmpdir(), 'tetralog-project-'))
  folders.push(folder)
  const described = { name: 'project', version: '1.0.0', type: 'commonjs', ...manifest }
  writeFileSync(join(folder, 'package.json'), JSON.stringify(described))
  writeFileSync(join(folder, 'example.mjs'), example)
  return folder
}

/** Makes a project that has installed the package `file` and tools, and has further files. */
export async function projectWith(
  file: string,
  tools: string[],
  files: Record<string, string> = {},
  manifest = {},
): Promise<string> {
  const folder = project(manifest)
  await run(folder, 'npm', 'install', '--ignore-scripts', file, ...tools)
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), text)
  }
  return folder
}

/** Runs a command that a project has installed. */
export function bin(folder: string, command: string, ...args: string[]): Promise<string> {
  return run(folder, join(folder, 'node_modules/.bin', command), ...args)
}

export function removeProjects() {
  for (const folder of folders) rmSync(folder, { recursive: true, force: true })
}

/** Packs the package as it is built. Its scripts would build the addon again for speed, under the other tests. */
export async function pack(): Promise<string> {
  const folder = project()
  await run(root, 'npm', 'pack', '--ignore-scripts', '--pack-destination', folder)
  const name = readdirSync(folder).find((file) => file.endsWith('.tgz')) ?? ''
  return join(folder, name)
}

/** Installs the newest version in a range of a package that only these tests need, once on a machine. */
export async function tool(name: string, range: string, file: string): Promise<string> {
  const versions = await run(root, 'npm', 'view', '--json', `${name}@${range}`, 'version')
  const folder = await cached(name.replaceAll(/\W+/g, '-'), [name, versions], (to) => {
    writeFileSync(join(to, 'package.json'), '{}')
    return run(to, 'npm', 'install', '--ignore-scripts', `${name}@${range}`)
  })
  return join(folder, 'node_modules', name, file)
}
