// Clones that are ready for a release, and the environment in which they publish it to a test's registry.
import { cpSync, writeFileSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { project, root, run, tool } from '../projects.js'

const FOR_RELEASE = ['.gitignore', 'npm', 'scripts', 'LICENSE', 'THIRD-PARTY-NOTICES.txt']

/** Makes a clone with the release's scripts and these other files of the project. */
export function cloneWith(names: readonly string[]): string {
  const folder = project()
  for (const name of [...FOR_RELEASE, ...names]) {
    const filter = (path: string) => !/\/node_modules$|\/npm\/.*\.node$/.test(path)
    cpSync(join(root, name), join(folder, name), { recursive: true, filter })
  }
  return folder
}

/** Commits all files, and gives the commit's hash. */
export async function commit(folder: string): Promise<string> {
  const author = ['-c', 'user.name=test', '-c', 'user.email=test@localhost']
  await run(folder, 'git', 'init', '--quiet')
  await run(folder, 'git', 'add', '--all')
  await run(folder, 'git', ...author, 'commit', '--quiet', '-m', 'All')
  return (await run(folder, 'git', 'rev-parse', 'HEAD')).trim()
}

const MARK = `
import { appendFileSync, mkdirSync } from 'node:fs'
import { addonOf, platforms } from './scripts/platforms/list.mjs'
import { addonMark, markDist } from './scripts/sources.mjs'
for (const folder of ['dist', 'target/artifacts']) mkdirSync(folder, { recursive: true })
for (const one of platforms) appendFileSync('target/artifacts/' + addonOf(one), addonMark('release'))
markDist()`

/** Runs the command of @napi-rs/cli in a clone. */
export const napi = (folder: string, ...args: string[]) =>
  run(folder, `${root}node_modules/.bin/napi`, ...args)

/**
 * Marks dist/ and the addons in target/artifacts as built for a release, which changes each addon, and collects them as
 * `npm run build:all` does. Missing addons become placeholders.
 */
export async function markAsBuilt(folder: string) {
  await run(folder, process.execPath, '--input-type=module', '--eval', MARK)
  await napi(folder, 'artifacts', '--output-dir', 'target/artifacts')
}

/** Writes a file of settings for npm and pnpm, and gives its path. */
export function settingsFor(registry: string, token?: string): string {
  const path = join(project(), 'settings')
  const lines = [`registry=${registry}`, `@tetralog:registry=${registry}`]
  lines.push('audit=false', 'update-notifier=false', 'fetch-retries=0', `cache=${path}-cache`)
  if (token !== undefined) lines.push(`${registry.replace('http:', '')}:_authToken=${token}`)
  writeFileSync(path, `${lines.join('\n')}\n`)
  return path
}

/**
 * Gives the arguments of `env` for a program that calls npm. They overrule every file of settings, select the version of npm
 * that the release workflow has, and hide a workflow in which the tests may run.
 */
export async function variablesFor(registry: string, token?: string): Promise<string[]> {
  return [
    `PATH=${await tool('npm', '11', '../.bin')}${delimiter}${process.env.PATH}`,
    `npm_config_registry=${registry}`,
    `npm_config_@tetralog:registry=${registry}`,
    `npm_config_userconfig=${settingsFor(registry, token)}`,
    ...['GITHUB_ACTIONS=', 'GITHUB_REPOSITORY=', 'ACTIONS_ID_TOKEN_REQUEST_URL='],
    'CARGO_TARGET_DIR=target',
  ]
}
