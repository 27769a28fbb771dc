// What an operator does beside the application. None of it may change what any lane sees.
import assert from 'node:assert/strict'
import { cpSync } from 'node:fs'
import { join } from 'node:path'
import { Store } from '../../dist/index.js'
import { verifyEvent } from '../../dist/src/proof/index.js'
import { now } from './notes.mjs'

/** Returns the operator's tasks. `onWriting` is called when a compaction or a backup begins. */
export function operatorOf(store, given, { random, note, onWriting }) {
  const { backup, scratch, by, verifier, ring } = given
  let compactedAt
  let backups = 0

  async function compact() {
    const begunAt = now()
    onWriting()
    await store.compact({ rekey: random(3) === 0, purgeBucket: random(2) === 0 })
    compactedAt = begunAt
    note('compacted')
  }

  /** Brings this process's backup up to date, and keeps a copy for the judge. */
  async function backUp() {
    const moment = { begunAt: now(), compactedAt }
    await store.sync()
    const isBeside = random(3) === 0
    const options = { readOnly: true, integrity: { keys: ring }, bucket: given.options.bucket }
    const source = isBeside ? await Store.open(given.folder, options) : store
    try {
      onWriting()
      await source.backup(backup)
    } finally {
      if (isBeside) await source.close()
    }
    const endedAt = now()
    const folder = join(scratch, `backup-${by}-${backups++}`)
    cpSync(backup, folder, { recursive: true })
    note('backup', { ...moment, endedAt, folder, of: backup, isBeside })
  }

  /** Restores the bucket beside the running store, and keeps the copy for the judge. */
  async function restore() {
    const moment = { begunAt: now(), compactedAt }
    await store.sync()
    await store.upload()
    const folder = join(scratch, `restored-${by}-${backups++}`)
    await Store.restore(given.options.bucket, folder, { integrity: { keys: ring } })
    note('backup', { ...moment, endedAt: now(), folder })
    note('restored from the bucket')
  }

  async function audit() {
    note('head', { head: await store.signHead() })
    const event = await store.latest('common:0')
    if (event === undefined) return
    assert.equal(verifyEvent(await store.proveEvent(event.position), verifier).event.id, event.id)
  }

  async function verify() {
    const { ok, damage } = await store.verify()
    assert.ok(ok, JSON.stringify(damage))
  }

  async function manageDeadLetters() {
    if ((await store.consumers.get('welcome')) === undefined) return
    const parked = await store.consumers.parked('welcome').toArray()
    const { consumers } = store
    const call =
      parked.length > 3 ? consumers.skip('welcome', parked[0].key) : consumers.retry('welcome')
    await call.catch((error) => {
      // Another operator or a compaction may have removed the dead letter, and the node that runs the consumer may be gone.
      const isOwnerGone = error.code === 'ERR_CONSUMER_RUNNING' && error.written === 'unknown'
      if (!isOwnerGone && error.argument !== 'key') throw error
    })
  }

  /** A reset with `again` appends one of the store's own events. */
  async function resetConsumer() {
    const name = `report-${by}`
    await store.consumers.create(name, { fact: 'reserved' }, { from: 'start' })
    await store.consumers.reset(name, { from: 'start', again: true })
    await store.consumers.delete(name)
  }

  async function removeDeadNodes() {
    const { nodes = [] } = (await store.stats()).cluster ?? {}
    for (const { id } of nodes.filter(({ away }) => away)) {
      // It may be back by now.
      await store.removeNode(id).catch((error) => {
        if (error.code !== 'ERR_INVALID_ARGUMENT') throw error
      })
    }
  }

  const rewrap = () => store.rewrap()
  const ofFiles = given.folder === undefined ? [] : [backUp, backUp]
  return [
    compact,
    compact,
    audit,
    audit,
    verify,
    rewrap,
    manageDeadLetters,
    resetConsumer,
    removeDeadNodes,
    ...ofFiles,
    ...(given.options.bucket ? [restore] : []),
  ]
}
