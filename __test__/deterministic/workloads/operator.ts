// An operator copies, restores, repairs, compacts and restarts a store that has a bucket, with wrong directories, URLs and
// clocks. After each step, the bucket must restore every confirmed event, unless the store has reported its loss.
import { cpSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { Store } from '../../../index.js'
import { hasColdSegments, readBucketRecord } from '../../../src/bucket/record.js'
import { commandSettings } from '../../../src/bucket/store/options.js'
import { storeOptions } from '../../../src/open/options.js'
import { openForCommand } from '../../../src/open/path.js'
import { storeOf } from '../../../src/store.js'
import { between, chance, pick, spread } from '../random.js'
import { fail, inside, note, Process, schedule, sim, sleep } from '../scheduler.js'
import { boot } from '../seams/addon.js'
import { bucket, createBucket, keysBelow } from '../seams/bucket.js'
import { addressOf, anyClock, newPath, Service, unlessRefused } from './backed-up.js'

const FOREIGN = 'foreign'

/** Runs a maintenance command as the command line does, in a process of its own. Returns whether it was accepted. */
async function command(
  path: string,
  prefix: string | undefined,
  work: (store: Store) => Promise<unknown>,
): Promise<boolean> {
  const process = new Process('command', anyClock())
  const run = async () => {
    const settings =
      prefix === undefined ? undefined : await commandSettings(addressOf(prefix), path)
    const options = { ...storeOptions({ create: false }), bucket: settings }
    const store = storeOf(await openForCommand(path, options))
    await work(store).finally(() => store.close())
    return true
  }
  const isAccepted = await inside(process, run).catch(unlessRefused)
  process.kill()
  return isAccepted === true
}

async function copyOf(service: Service): Promise<string> {
  const [kind, path] = [pick(['files', 'snapshot', 'backup', 'restore']), newPath()]
  note(`copy by ${kind}`)
  if (kind === 'restore') await Store.restore(addressOf(service.prefix), path)
  else if (kind === 'backup') await service.run((store) => store.backup(path))
  else {
    await service.stop()
    cpSync(service.path, path, { recursive: true })
    // All simulated files have one inode, so a copy needs other contents to get an id of its own.
    if (kind === 'files') writeFileSync(join(path, 'WRITER'), path)
  }
  return path
}

function stepsOf(service: Service): Record<string, () => Promise<unknown>> {
  const copies: string[] = []
  const anyCopy = async (): Promise<string> => {
    if (copies.length === 0 || chance(0.4)) copies.push(await copyOf(service))
    return pick(copies)
  }
  let prefixes = 0
  const emptyPrefix = () => `other${++prefixes}`
  const replaceDisk = (): void => {
    rmSync(service.path, { recursive: true })
    service.path = newPath()
  }
  /** Stops the service after its directory has recorded the prefix and the settings. */
  const settle = (): Promise<void> => service.start().then(() => service.stop('close'))
  const moveTo = async (prefix: string): Promise<void> => {
    service.formerPrefix = service.prefix
    service.prefix = prefix
    await service.start()
  }
  return {
    copy: anyCopy,
    async 'delete by mistake, and compact'() {
      await service.work()
      await service.run((store) => store.upload())
      await sleep(1000)
      const [asOf, expected] = [
        await service.run((store) => store.head()),
        [...service.confirmed.keys()],
      ]
      await service.work()
      await service.run((store) => service.deleteAndCompact(store, false))
      if (!service.keepsHistory) return
      const found = await restoredEntities(service.prefix, asOf)
      const lost = expected.filter((one) => !found.has(one))
      if (lost.length > 0) fail('a restore point has lost events', lost)
    },
    async 'start without the bucket'() {
      await settle()
      const opening = Store.open(service.path)
      if (await opening.catch(unlessRefused)) fail('the store is written without its bucket')
    },
    async 'start without the settings'() {
      await settle()
      service.omitsSettings = true
      await service.killUnderLoad()
      service.omitsSettings = false
    },
    compact: () => service.run((store) => service.deleteAndCompact(store)),
    async restart() {
      await service.stop()
      if (chance(0.5)) boot.number++
      await service.start()
    },
    async 'lose the machine'() {
      await service.killUnderLoad()
      replaceDisk()
      await service.start()
    },
    async 'roll back to the old machine'() {
      await service.work()
      await service.stop('close')
      const old = service.path
      // A directory that still owes a purge has something to lose.
      if ((await readBucketRecord(old))?.purge) return
      const replacement = newPath()
      service.path = replacement
      await (chance(0.5) ? service.work() : service.start())
      if (chance(0.3)) await service.run((store) => service.deleteAndCompact(store))
      await service.stop()
      service.path = old
      if (chance(0.5)) await service.killWhileStarting()
      if (await service.tryStart()) return
      if (service.hasOpened) service.path = replacement
      await service.start()
    },
    async 'kill under load'() {
      await service.killUnderLoad()
    },
    async 'move to a region that lags'() {
      await service.work()
      await service.stop('close')
      // A late renewal can replace the release, which alone says where the history ends.
      if (bucket.losses > 0) return
      const data = keysBelow(`${service.prefix}/`).filter((key) => !key.includes('/leases/'))
      for (const key of data.slice(-4)) if (chance(0.5)) bucket.hidden.add(key)
      schedule(sim.world, spread(1000, 40_000), 'the region catches up', () =>
        bucket.hidden.clear(),
      )
      replaceDisk()
      if (!(await service.tryStart())) await sleep(40_000)
      bucket.hidden.clear()
      await service.start()
    },
    async 'move the prefix'() {
      await service.stop()
      const prefix = emptyPrefix()
      await Store.restore(addressOf(service.prefix), addressOf(prefix))
      await moveTo(prefix)
    },
    async 'move to an empty prefix'() {
      await settle()
      if (!(await hasColdSegments(service.path))) await moveTo(emptyPrefix())
    },
    async 'compact by command'() {
      await settle()
      const prefix = pick([service.prefix, emptyPrefix(), FOREIGN, undefined])
      const isAccepted = await command(service.path, prefix, (store) => store.compact())
      if (isAccepted !== (prefix === service.prefix))
        fail('a command is misjudged', { prefix, isAccepted })
    },
    async 'empty a copy by command'() {
      const path = await anyCopy()
      if (chance(0.7)) await service.stop()
      await command(path, service.prefix, (store) =>
        store.delete({ entity: { prefix: 'order:' } }).then(() => store.compact()),
      )
    },
    async 'start a copy'() {
      const copy = await anyCopy()
      const isBeside = chance(0.5)
      await (isBeside ? service.start() : service.stop())
      const rival = service.at(copy)
      if (!(await rival.tryStart())) return
      if (isBeside) fail('a copy has displaced the running store')
      // This cannot be told from moving the store, so the two swap their roles.
      await rival.stop()
      copies[copies.indexOf(copy)] = service.path
      service.path = copy
    },
    async 'start with a wrong prefix'() {
      await settle()
      const right = service.prefix
      service.formerPrefix = undefined
      service.prefix = pick([FOREIGN, emptyPrefix()])
      await service.tryStart()
      if (service.hasOpened) fail('the store has left its prefix')
      service.prefix = right
    },
    async 'repair a copy'() {
      const path = await anyCopy()
      await Store.repair(path, { bucket: addressOf(service.prefix) }).catch(unlessRefused)
    },
    async 'lose an object'() {
      await service.start()
      await service.stop('close')
      await sleep(3000)
      const key = pick(keysBelow(`${service.prefix}/${pick(['files', 'files', 'manifests', ''])}`))
      note(`${key} is lost`)
      bucket.objects.delete(key)
      const { bucket: status } = await service.run((store) => store.stats())
      if (status?.problem?.reason !== 'missing') return
      await service.stop('close')
      const { lost } = await Store.repair(service.path, { bucket: addressOf(service.prefix) })
      service.giveUp(lost.replaced?.ranges ?? [])
      await service.start()
    },
  }
}

async function restoredEntities(prefix: string, asOf?: number): Promise<Set<string>> {
  const path = newPath()
  await Store.restore(addressOf(prefix), path, { asOf })
  const store = await Store.open(path, { readOnly: true })
  const found = new Set((await store.all().toArray()).map(({ entity }) => entity))
  await store.close()
  rmSync(path, { recursive: true })
  return found
}

async function checkRestore({ prefix, confirmed, deleted }: Service): Promise<void> {
  const [expected, gone] = [[...confirmed.keys()], [...deleted]]
  const found = await restoredEntities(prefix)
  const [lost, back] = [
    expected.filter((one) => !found.has(one)),
    gone.filter((one) => found.has(one)),
  ]
  if (lost.length > 0) fail('a confirmed event is lost', lost)
  if (back.length > 0) fail('a deleted event is back', back)
}

export async function operator(): Promise<void> {
  createBucket()
  boot.number = 0
  const foreign = await Store.open(newPath(), { bucket: addressOf(FOREIGN) })
  await foreign.upload().then(() => foreign.close())
  await sleep(3000)
  const foreignKeys = `${keysBelow(FOREIGN)}`
  const service = new Service(newPath(), 'shop')
  const steps = Object.entries(stepsOf(service))
  await service.work()
  for (let left = between(3, 7); left > 0; left--) {
    const [name, step] = pick(steps)
    note(`== ${name}`)
    await step()
    await checkRestore(service)
    if (chance(0.5)) await service.work()
  }
  await service.run((store) => store.all().toArray())
  if (`${keysBelow(FOREIGN)}` !== foreignKeys) fail("another store's prefix has changed")
}
