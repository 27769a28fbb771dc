// The program behind `npm run stress cluster`: it puts nodes on real journal servers under load, and injects one fault per case.
import { mkdirSync, writeFileSync } from 'node:fs'
import os from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { hasNats, hasPostgres, natsVersion } from '../../helpers/journal-servers.js'
import { type Case, cases, FAULT_MS } from './cases.js'
import { Cluster } from './cluster.js'
import { judgeEnd, judgeStop, longestPauseMs } from './judge.js'
import { root } from './member.js'

const USAGE = `Usage: npm run stress cluster [-- WORDS]

Runs the cases that have all the words in their name. A run of all takes ten minutes.
The results are written to stress-results/cluster.json.
It needs Linux, PostgreSQL and nats-server; three NATS servers run with version 2.15 or newer.`

/** The load runs for this long before a fault, and again once every caller has recovered from it. */
const CALM_MS = 1500
/** The callers in each process. */
const CALLERS = 16

const versions: Record<string, unknown> = { node: process.version, nats: natsVersion }

async function runCase({ linked, start }: Case) {
  const { servers, fault } = await start()
  const name = 'stress'
  const cluster = new Cluster(
    'query' in servers
      ? { name, connectionString: servers.connectionString }
      : { name, servers: servers.servers },
  )
  let isGood = false
  try {
    if ('query' in servers)
      versions.postgres = (await servers.query('SHOW server_version'))[0]?.server_version
    await cluster.start(linked, CALLERS)
    await sleep(CALM_MS)
    const from = Date.now()
    const damage = await fault(cluster)
    if (damage) {
      const verdict = await judgeStop(cluster, damage)
      isGood = verdict.violations.length === 0
      const states = await Promise.all(cluster.nodes.map(({ member }) => member.order('state')))
      const furthest = Math.max(...states.map(({ item }) => item))
      return { ...verdict, stopped: { ...damage, furthest } }
    }
    await cluster.progress()
    await sleep(CALM_MS)
    const verdict = await judgeEnd(cluster)
    isGood = verdict.violations.length === 0
    const pauseOf = (callers: Cluster['callers']) =>
      longestPauseMs(
        callers.flatMap(({ outcomes }) => outcomes),
        from,
      )
    const withoutWriteMs = {
      all: pauseOf(cluster.callers),
      client: pauseOf([cluster.client]),
      nodes: cluster.nodes.map((node) => pauseOf([node])),
    }
    return { ...verdict, withoutWriteMs }
  } finally {
    if (!isGood) console.log(`  The directories of the nodes are kept in ${cluster.folder}`)
    await cluster.stop(!isGood)
    await servers.stop()
  }
}

const seconds = (ms: number) => `${(ms / 1000).toFixed(1)} s`

function describe(result: Awaited<ReturnType<typeof runCase>>): string {
  const counts = `${result.acknowledged} acknowledged, ${result.lost} lost, ${result.doubled} doubled, ${result.effects} effects`
  if ('stopped' in result) {
    const { reason, item, furthest } = result.stopped
    return `${counts} in the furthest copy, which is at item ${furthest}; the journal is ${reason} at item ${item}`
  }
  const { all, client, nodes } = result.withoutWriteMs
  return `${counts}; longest without a write: ${seconds(all)} (the client ${seconds(client)}, the nodes ${nodes.map(seconds).join(', ')})`
}

const words = process.argv.slice(2)
const chosen = cases.filter(({ name }) => words.every((word) => name.includes(word)))
if (chosen.length === 0 || !hasPostgres || !hasNats) {
  console.error(`${USAGE}\n\n${cases.map(({ name }) => name).join('\n')}`)
  process.exit(words.includes('--help') ? 0 : 2)
}

const began = Date.now()
const results: { readonly violations: readonly string[] }[] = []
for (const one of chosen) {
  console.log(one.name)
  if (one.leftOut) {
    console.log(`  Left out. ${one.leftOut}`)
    continue
  }
  const result = await runCase(one).catch((error: Error) => ({ violations: [error.message] }))
  if ('acknowledged' in result) console.log(`  ${describe(result)}`)
  for (const violation of result.violations) console.log(`  FAULT: ${violation}`)
  results.push({ ...{ case: one.name }, ...result })
}
const skipped = chosen.length - results.length
const failed = results.filter(({ violations }) => violations.length > 0).length
const data = {
  test: 'cluster',
  machine: `${os.type()} ${os.release()} ${os.machine()}, ${os.cpus().length} processors`,
  versions,
  faultMs: FAULT_MS,
  seconds: Math.round((Date.now() - began) / 1000),
  cases: results,
}
mkdirSync(join(root, 'stress-results'), { recursive: true })
writeFileSync(join(root, 'stress-results/cluster.json'), `${JSON.stringify(data, null, 2)}\n`)
console.log(
  `\n${results.length - failed} passed, ${failed} failed${skipped > 0 ? `, ${skipped} skipped` : ''}`,
)
process.exitCode = failed === 0 ? 0 : 1
