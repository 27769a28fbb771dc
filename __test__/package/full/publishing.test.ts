// Releases that fail or stop halfway. npm is real, and the registry is a mock with the answers of npm's own.
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer, type IncomingMessage } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { json } from 'node:stream/consumers'
import { afterAll, beforeEach, expect, test, vi } from 'vitest'
import { packageOf, platforms } from '../../../scripts/platforms/list.mjs'
import { removeProjects, run } from '../projects.js'
import { cloneWith, commit, markAsBuilt, napi, variablesFor } from './releases.js'

vi.setConfig({ testTimeout: 600_000, hookTimeout: 180_000 })

const ADDONS = platforms.map(packageOf)
const ALL = [...ADDONS, 'tetralog']
const TOKEN = 'token'
const NOT_FOUND: Answer = [404, { error: 'Not found' }]
const UNAVAILABLE: Answer = [503, { error: 'Service unavailable' }]

type Answer = [status: number, body: object]

interface Packument {
  'dist-tags': Record<string, string>
  versions: Record<string, object>
  maintainers?: object[]
  access?: string
}

/** The registry's packages, in the order of their publication. */
let packages: Map<string, Packument>
/** Sees each request first, such as `PUT tetralog`, and may answer in place of the registry. */
let intercept: (request: string) => Answer | undefined
let registry: string
let clone: string
let head: string

async function answer(request: IncomingMessage): Promise<Answer> {
  const path = decodeURIComponent(new URL(request.url ?? '', registry).pathname.slice(1))
  const sent = request.method === 'PUT' ? ((await json(request)) as Packument) : undefined
  const intercepted = intercept(`${request.method} ${path}`)
  if (intercepted !== undefined) return intercepted
  const isKnown = request.headers.authorization === `Bearer ${TOKEN}`
  if (path === '-/whoami') return isKnown ? [200, { username: 'ada' }] : [401, {}]
  if (path === 'id-token') return [200, { value: 'workflow' }]
  if (path.startsWith('-/npm/v1/oidc/token/exchange/')) return [201, { token: TOKEN }]
  if (path.endsWith('.tgz')) return [200, {}]
  const stored = packages.get(path)
  if (sent === undefined) return stored === undefined ? NOT_FOUND : [200, stored]
  if (!isKnown) return NOT_FOUND
  const [version = ''] = Object.keys(sent.versions)
  if (stored?.versions[version] !== undefined)
    return [409, { error: `Cannot publish over previously staged version "${version}".` }]
  packages.set(path, { ...sent, maintainers: [{ name: 'ada', email: 'ada@localhost' }] })
  return [200, {}]
}

beforeEach(async () => {
  packages = new Map()
  intercept = () => undefined
  const server = createServer(async (request, response) => {
    const [status, body] = await answer(request)
    response.writeHead(status, { 'content-type': 'application/json' }).end(JSON.stringify(body))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  registry = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`
  clone = cloneWith(['package.json'])
  head = await commitVersion('1.0.0')
  await markAsBuilt(clone)
  return () => server.close()
})
afterAll(removeProjects)

function setMainVersion(version: string) {
  const path = join(clone, 'package.json')
  writeFileSync(path, JSON.stringify({ ...JSON.parse(readFileSync(path, 'utf8')), version }))
}

async function commitVersion(version: string) {
  setMainVersion(version)
  await napi(clone, 'version')
  return commit(clone)
}

const releaseWith = (variables: string[]) =>
  run(clone, 'env', ...variables, process.execPath, 'scripts/release.mjs')

const release = async () => releaseWith(await variablesFor(registry, TOKEN))

const published = () => [...packages.keys()]

async function releaseUntil(name: string | undefined) {
  intercept = (request) => (request === `PUT ${name}` ? UNAVAILABLE : undefined)
  await expect(release()).rejects.toThrow(`${name} was not published: fix the cause`)
  intercept = () => undefined
}

/** Hides the first addon package, as npm does during its scan, until someone tries to publish it again. */
function hideFirstAddon() {
  let isHidden = true
  intercept = (request) => {
    if (request === `PUT ${ADDONS[0]}`) isHidden = false
    return isHidden && request === `GET ${ADDONS[0]}` ? NOT_FOUND : undefined
  }
}

/** Puts a version of the main package into the registry. */
function seedMain(version: string, maintainer: string) {
  packages.set('tetralog', {
    'dist-tags': { latest: version },
    versions: { [version]: { name: 'tetralog', version } },
    maintainers: [{ name: maintainer, email: `${maintainer}@localhost` }],
  })
}

test('a release that stopped is finished with another build of its commit, even if a package is still hidden', async () => {
  await releaseUntil(ADDONS[3])
  expect(published()).toEqual(ADDONS.slice(0, 3))
  await markAsBuilt(clone)
  hideFirstAddon()
  expect((await release()).match(/is published already/g)).toHaveLength(2)
  expect(published()).toEqual(ALL)
  for (const packument of packages.values()) {
    expect(packument).toMatchObject({ access: 'public', versions: { '1.0.0': { gitHead: head } } })
    expect(packument['dist-tags']).toEqual({ latest: '1.0.0' })
  }
})

test('a release is not finished from other sources, even if its packages are still hidden', async () => {
  await releaseUntil(ADDONS[1])
  writeFileSync(join(clone, 'binding.mjs'), '// Changed.')
  await expect(release()).rejects.toThrow('commit or remove these changes')
  const refusal = `was published from the commit ${head}, but this is ${await commit(clone)}`
  await expect(release()).rejects.toThrow(refusal)
  hideFirstAddon()
  await expect(release()).rejects.toThrow(refusal)
  expect(published()).toEqual(ADDONS.slice(0, 1))
})

test('the main package waits until every addon package is listed and can be downloaded', async () => {
  const late = [`GET ${ADDONS[2]}`, `HEAD ${ADDONS[6]}/-/${ADDONS[6]}-1.0.0.tgz`]
  const pending = late.flatMap((request) => [request, request])
  intercept = (request) => {
    if (request === 'PUT tetralog' && pending.length > 0) return UNAVAILABLE
    if (packages.size < ADDONS.length || request !== pending[0]) return undefined
    pending.shift()
    return NOT_FOUND
  }
  expect((await release()).match(/^Waiting for the registry/gm)).toHaveLength(4)
  expect(published()).toEqual(ALL)
})

test('an error of the registry does not count as "not published"', async () => {
  intercept = (request) => (request === `GET ${ADDONS[1]}` ? UNAVAILABLE : undefined)
  await expect(release()).rejects.toThrow(`did not say whether it has ${ADDONS[1]}@1.0.0`)
  expect(published()).toEqual([])
})

test.each([undefined, 'expired'])('nothing is published with the token %s', async (token) => {
  await expect(releaseWith(await variablesFor(registry, token))).rejects.toThrow('run "npm login"')
  expect(published()).toEqual([])
})

test('nothing is published if the packages in npm/ have another version', async () => {
  setMainVersion('1.0.1')
  await commit(clone)
  await expect(release()).rejects.toThrow('is not version 1.0.1. Run "npx napi version"')
  expect(published()).toEqual([])
})

test('nothing is published if the scope does not exist', async () => {
  intercept = (request) =>
    request.startsWith('PUT @') ? [404, { error: 'Scope not found' }] : undefined
  await expect(release()).rejects.toThrow("check that its scope's organisation exists")
  expect(published()).toEqual([])
})

test('nothing is published if the main package belongs to someone else', async () => {
  seedMain('0.0.1', 'bob')
  await expect(release()).rejects.toThrow('tetralog belongs to bob, not to ada')
  expect(published()).toEqual(['tetralog'])
})

test('nothing is published if the tag latest would move back', async () => {
  seedMain('1.0.1', 'ada')
  await expect(release()).rejects.toThrow(/"latest" tag.*Nothing was published/s)
  expect(published()).toEqual(['tetralog'])
})

test('a workflow needs the trust of all packages, names its repository, and tags a prerelease as next', async () => {
  await commitVersion('1.0.0-rc.1')
  const workflow = [
    ...(await variablesFor(registry)),
    ...['GITHUB_ACTIONS=true', 'GITHUB_SERVER_URL=https://github.com', 'GITHUB_REPOSITORY=a/b'],
    ...[`ACTIONS_ID_TOKEN_REQUEST_URL=${registry}id-token`, 'ACTIONS_ID_TOKEN_REQUEST_TOKEN=job'],
  ]
  intercept = (request) => (request.endsWith('/exchange/package/tetralog') ? NOT_FOUND : undefined)
  await expect(releaseWith(workflow)).rejects.toThrow('npm has no credentials for tetralog.')
  expect(published()).toEqual([])
  intercept = () => undefined
  await releaseWith(workflow)
  expect(published()).toEqual(ALL)
  const repository = { url: 'git+https://github.com/a/b.git' }
  for (const packument of packages.values()) {
    expect(packument.versions).toMatchObject({ '1.0.0-rc.1': { repository } })
    expect(packument['dist-tags']).toEqual({ next: '1.0.0-rc.1' })
  }
})
