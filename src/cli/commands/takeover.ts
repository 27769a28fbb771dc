import { readBucketRecord } from '../../bucket/record.js'
import { bucketSettings } from '../../bucket/store/options.js'
import { takeOverPrefix } from '../../open/bucket/inspection.js'
import { contextOf } from '../../store.js'
import { BUCKET } from '../buckets.js'
import { savedIndexOf } from '../cluster/status.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { KEYS } from '../keys.js'
import { withReader } from '../stores.js'

export const takeover = command({
  summary: 'give a store a bucket prefix that refuses it',
  usage: 'DIR',
  needsFiles: true,
  options: {
    yes: { type: 'boolean', short: 'y', help: 'do it, instead of only showing what is at stake' },
    bucket: { ...BUCKET.bucket, help: "the prefix, such as 's3://acme/shop'" },
    ...OUTPUT,
    ...KEYS,
  },
  examples: [
    'tetralog takeover data --bucket s3://acme/shop',
    'tetralog takeover data --bucket s3://acme/shop --yes',
  ],
  notes: `The prefix accepts this directory when it is next opened with it, unless another writer comes first.
Whatever only the prefix has can then be restored by time, until its restore points expire or are purged.

A prefix is never taken from a store that is running, from a store with another id, or if it lacks
this directory's cold segments.`,
  manual: ['docs/reference/buckets.md'],
  async run(call) {
    const { args, values, terminal, signal } = call
    if (values.bucket === undefined) throw new UsageError('name the prefix with --bucket')
    const dryRun = values.yes !== true
    await withReader(call, async (store) => {
      const { location } = bucketSettings({ url: values.bucket }, 'options.bucket')
      const isNode = (await savedIndexOf(store).catch(() => undefined)) !== undefined
      const objections = await takeOverPrefix(contextOf(store, 'upload'), location, {
        dryRun,
        isNode,
        signal,
      })
      if (terminal.isTable) for (const objection of objections) await terminal.text(objection)
      const record = await readBucketRecord(args[0] as string)
      const move =
        record?.url && !record.isPending && record.url !== location.label
          ? `. The store has uploaded to another prefix so far, so add --bucket-moved-from '${record.url}'`
          : ''
      const next = dryRun
        ? "Nothing was changed. Run this with '--yes' to take the prefix over anyway"
        : `Done. Now start the service on ${args[0]} with ${location.label}${move}`
      await terminal.result(
        objections.length === 0 ? `${location.label} accepts ${args[0]} already${move}` : next,
        { dryRun, objections },
      )
    })
    return undefined
  },
})
