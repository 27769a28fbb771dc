import { execFileSync } from 'node:child_process'
import { copyFileSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, onTestFinished, test } from 'vitest'
import { root } from '../run.mjs'
import { addonOf, packageFolderOf, packageOf, platforms } from './list.mjs'

test('npm/ has what "npx napi create-npm-dirs" makes from package.json', () => {
  const project = mkdtempSync(join(tmpdir(), 'tetralog-napi-'))
  onTestFinished(() => rmSync(project, { recursive: true }))
  copyFileSync(`${root}package.json`, join(project, 'package.json'))
  const napi = `${root}node_modules/@napi-rs/cli/dist/cli.js`
  execFileSync(process.execPath, [napi, 'create-npm-dirs'], { cwd: project, stdio: 'pipe' })
  const filesIn = (folder) =>
    readdirSync(join(folder, 'npm'), { recursive: true })
      .filter((name) => name.endsWith('package.json'))
      .sort()
      .map((name) => [name, readFileSync(join(folder, 'npm', name), 'utf8')])
  expect(filesIn(root)).toEqual(filesIn(project))
  expect(filesIn(root)).toHaveLength(platforms.length)
})

test.each(platforms)('the scripts and napi agree on the package for $name', (platform) => {
  const path = join(root, packageFolderOf(platform), 'package.json')
  expect(JSON.parse(readFileSync(path, 'utf8'))).toMatchObject({
    name: packageOf(platform),
    main: addonOf(platform),
    os: [platform.os],
    cpu: [platform.cpu],
  })
})
