// Lists every file that states the package's version, and fails if they disagree.
import { readFileSync } from 'node:fs'
import { packageFolderOf, platforms } from './platforms/list.mjs'
import { root } from './run.mjs'

function workspaceVersion() {
  const manifest = readFileSync(`${root}Cargo.toml`, 'utf8')
  const section = /^\[workspace\.package\]$([^[]*)/m.exec(manifest)?.[1] ?? ''
  return /^version\s*=\s*"([^"]+)"/m.exec(section)?.[1]
}

function loaderVersion() {
  return /^const VERSION = '(.+)'$/m.exec(readFileSync(`${root}binding.mjs`, 'utf8'))?.[1]
}

function packageVersion(path) {
  return JSON.parse(readFileSync(`${root}${path}`, 'utf8')).version
}

const addons = platforms.map((platform) => `${packageFolderOf(platform)}/package.json`)
const stated = new Map([
  ...['package.json', 'package-lock.json', ...addons].map((path) => [path, packageVersion(path)]),
  ['Cargo.toml', workspaceVersion()],
  ['binding.mjs', loaderVersion()],
])

for (const [file, version] of stated) console.log(`${String(version).padEnd(12)} ${file}`)
if (new Set(stated.values()).size !== 1) {
  console.error('The versions differ: set all of them to the same value.')
  process.exitCode = 1
}
