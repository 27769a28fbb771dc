// The program behind `npm run bench timers`. It measures consumers with `due`, beside delayed jobs in PostgreSQL.
import { readFileSync } from 'node:fs'
import { hasPostgres } from '../../__test__/helpers/journal-servers.js'
import { startTunedPostgres } from '../commands/postgres.js'
import { requireOneDisk } from '../commands/rivals.js'
import { optionalPackage } from '../contenders/install.js'
import { formatWhole } from '../format.js'
import type { Contender, Measurement, Settings } from '../measurement.js'
import { type Measure, runProgram } from '../program.js'
import { parseAnonymousMemory } from '../tasks/anonymous-memory.js'
import { type Way, ways } from './names.js'
import { type Side, startGraphile, startTetralog } from './sides.js'

const usual = { events: 1_000_000, rounds: 3, smoke: 2000 }
const DEFAULT_POLL_MS = 2000
const FAST_POLL_MS = 10
const SAMPLE_MS = 20

interface Run extends Settings {
  readonly ways: readonly Way[]
  /** Empty without PostgreSQL. */
  readonly connectionString: string
}

/** Makes two contenders of a round that has two figures. The second reuses the rounds of the first, if that has run. */
function twoFigures(
  who: Pick<Contender, 'name' | 'kind'>,
  round: () => Promise<readonly [number, number]>,
): readonly [Contender, Contender] {
  const seconds: number[] = []
  const first = async () => {
    const figures = await round()
    seconds.push(figures[1])
    return figures[0]
  }
  return [
    { ...who, round: first },
    { ...who, round: async () => seconds.shift() ?? (await round())[1] },
  ]
}

/** Fills a new store in new processes. Returns the rate, and the KiB by which anonymous memory has grown at its peak. */
async function fill(run: Run, way: Way, order: 'schedule' | 'appendOnly') {
  await using cleanup = new AsyncDisposableStack()
  const { member, keeper } = await startTetralog(way, run.folder, run.connectionString, cleanup)
  const memory = () => parseAnonymousMemory(readFileSync(`/proc/${keeper.pid}/status`, 'utf8'))
  const opened = memory()
  let peak = opened
  const sampler = setInterval(() => {
    peak = Math.max(peak, memory())
  }, SAMPLE_MS)
  const rate = await member.order(order, run.events).finally(() => clearInterval(sampler))
  return [rate, Math.max(peak, memory()) - opened] as const
}

async function manyTimers(run: Run, measure: Measure): Promise<void> {
  const pairs = [
    ...run.ways.map((name) =>
      twoFigures({ name, kind: 'tetralog' }, () => fill(run, name, 'schedule')),
    ),
    twoFigures({ name: 'embedded, the appends alone', kind: 'control' }, () =>
      fill(run, 'embedded', 'appendOnly'),
    ),
  ]
  const size = `${formatWhole(run.events)} timers`
  await measure({
    name: `append and schedule ${size}`,
    ...{ unit: 'events/s', size, rounds: 1 },
    contenders: pairs.map(([rate]) => rate),
  })
  await measure({
    name: `additional memory for ${size}, at its peak`,
    ...{ unit: 'KiB', size, rounds: 1 },
    contenders: pairs.map(([, memory]) => memory),
  })
}

/** Leaves no worker running and no job waiting while the next contender has its turn. */
async function thenClear<T>({ member }: Side, round: Promise<T>): Promise<T> {
  const result = await round
  await member.order('clear')
  return result
}

function rates(
  name: string,
  count: number,
  sides: readonly Side[],
  round: (member: Side['member'], count: number) => Promise<number>,
): Measurement {
  const contenders = sides.map((side) => ({
    name: side.name,
    kind: side.kind,
    round: () => thenClear(side, round(side.member, count)),
  }))
  return { name, unit: 'events/s', size: `${count} jobs`, contenders }
}

async function lateness({ events }: Run, sides: readonly Side[], measure: Measure) {
  // Whole poll intervals, so that the due times are spread evenly between two polls.
  const [count, spanMs] = events > usual.smoke ? [800, 2 * DEFAULT_POLL_MS] : [20, 100]
  const pairs = sides.map((side) =>
    twoFigures({ name: side.name, kind: side.kind }, async () => {
      const lateMs = await thenClear(side, side.member.order('lateness', count, spanMs))
      const percentile = (share: number) => lateMs[Math.ceil(count * share) - 1] ?? Number.NaN
      return [percentile(0.5), percentile(0.99)]
    }),
  )
  const common = { unit: 'ms', size: `${count} jobs in ${spanMs} ms` } as const
  await measure({ name: 'lateness, median', ...common, contenders: pairs.map(([p50]) => p50) })
  await measure({ name: 'lateness, p99', ...common, contenders: pairs.map(([, p99]) => p99) })
}

async function besideGraphile(run: Run, measure: Measure): Promise<void> {
  await using cleanup = new AsyncDisposableStack()
  const { events, folder, connectionString } = run
  const ours: Side[] = []
  for (const way of run.ways) ours.push(await startTetralog(way, folder, connectionString, cleanup))

  // A smoke run installs nothing.
  const graphile = hasPostgres && events > usual.smoke && optionalPackage('graphile-worker', true)
  const peer = async (setup: string, poolSize: number, pollInterval: number): Promise<Side[]> => {
    if (!graphile) return []
    const name = `graphile-worker ${graphile.version}, ${setup}`
    return [await startGraphile(name, connectionString, { poolSize, pollInterval }, cleanup)]
  }
  const smallPool = await peer('pool of 8', 8, DEFAULT_POLL_MS)
  const largePool = await peer('pool of 24', 24, DEFAULT_POLL_MS)
  const slowPolls = await peer(`polls every ${DEFAULT_POLL_MS / 1000} s`, 4, DEFAULT_POLL_MS)
  const fastPolls = await peer(`polls every ${FAST_POLL_MS} ms`, 4, FAST_POLL_MS)

  const [many, few] = [Math.ceil(events / 25), Math.ceil(events / 200)]
  // The first round would otherwise measure cold code.
  for (const side of [...ours, ...smallPool, ...largePool])
    await thenClear(side, side.member.order('schedule', few, { batch: 10, callers: 64 }))
  await measure(
    rates('schedule in batches of 1000', many, [...ours, ...smallPool], (member, count) =>
      member.order('schedule', count),
    ),
  )
  await measure(
    rates(
      'schedule one at a time, 64 callers',
      few,
      [...ours, ...smallPool, ...largePool],
      (member, count) => member.order('schedule', count, { batch: 1, callers: 64 }),
    ),
  )
  await measure(
    rates('deliver a backlog', many, [...ours, ...fastPolls], (member, count) =>
      member.order('deliverBacklog', count, 200 + Math.ceil(count / 25)),
    ),
  )
  await lateness(run, [...ours, ...slowPolls, ...fastPolls], measure)
}

await runProgram({
  name: 'timers',
  events: 'timers in the largest store; other sizes follow it',
  usual,
  async work(settings, measure) {
    await using cleanup = new AsyncDisposableStack()
    if (!hasPostgres) console.log('Nodes and graphile-worker are left out. They need PostgreSQL.')
    else if (settings.events > usual.smoke) requireOneDisk(settings.folder)
    const postgres = hasPostgres ? await startTunedPostgres([], cleanup) : undefined
    const run = {
      ...settings,
      ways: ways.filter((way) => hasPostgres || way !== 'three nodes'),
      connectionString: postgres?.connectionString ?? '',
    }
    await besideGraphile(run, measure)
    // Last, so that PostgreSQL's cleaning up after the large journal slows nobody.
    await manyTimers(run, measure)
  },
})
