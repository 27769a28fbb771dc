import { TetralogError } from '../../core/errors/errors.js'
import { restorePoints } from '../../open/bucket/restore.js'
import { Store } from '../../store.js'
import type { RestorePoint } from '../../types/index.js'
import { withBucketFlags } from '../buckets.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { AS_OF, asOfPointOf } from '../filters.js'
import { integrityOf, KEYS, readSince, SINCE } from '../keys.js'

const textOf = ({ position, at }: RestorePoint): string =>
  `${position < 0 ? 'no events' : `position ${position}`}, as of ${at.toISOString()}`

function explain(error: unknown): never {
  if (!(error instanceof TetralogError)) throw error
  throw new Error(withBucketFlags(error), { cause: error })
}

export const restore = command({
  summary: 'restore a store from its bucket',
  usage: 'URL [DIR]',
  options: {
    'as-of': {
      ...AS_OF,
      help: 'restore the last upload up to this time or position; default: the newest',
    },
    'to-bucket': {
      type: 'string',
      once: true,
      value: 'URL',
      help: 'restore into this empty bucket prefix, instead of DIR',
    },
    list: { type: 'boolean', help: 'only show the oldest and the newest restore point' },
    ...KEYS,
    ...SINCE,
    ...OUTPUT,
  },
  examples: [
    'tetralog restore s3://acme/shop data',
    'tetralog restore s3://acme/shop --list',
    'tetralog restore s3://acme/shop before --as-of 90m',
  ],
  notes: `The command only reads the bucket, so the store can keep running. DIR must be empty or missing, and
becomes a store only when the copy is complete and verified. Credentials come from AWS_ACCESS_KEY_ID
and AWS_SECRET_ACCESS_KEY.`,
  manual: ['docs/operating/backups.md'],
  async run({ args, values, terminal, signal }) {
    const [url, directory] = args as [string, string | undefined]
    const { list, 'to-bucket': toBucket, 'as-of': asOf } = values
    if ([directory, toBucket, list].filter((one) => one !== undefined).length !== 1)
      throw new UsageError('pass one of DIR, --to-bucket and --list')
    if (/^s3:/i.test(directory ?? ''))
      throw new UsageError("DIR is a bucket's URL: pass it as --to-bucket")
    if (list) {
      if (asOf !== undefined) throw new UsageError('--list shows all: leave --as-of out')
      const [oldest, newest] = await restorePoints({ url }, signal).catch(explain)
      if (terminal.isTable) await terminal.text(`oldest  ${textOf(oldest)}`)
      await terminal.result(`newest  ${textOf(newest)}`, { oldest, newest })
      return undefined
    }
    const keys = directory === undefined && !('keys' in values) ? undefined : integrityOf(values)
    if (values.since !== undefined && keys === undefined)
      throw new UsageError('--since is for a protected store: pass DIR and its keys too')
    const point = await Store.restore({ url }, directory ?? { url: toBucket as string }, {
      asOf: asOfPointOf(asOf),
      integrity: keys && { ...keys, since: await readSince(values) },
      signal,
      onProgress: terminal.progress,
    }).catch(explain)
    const extent = point.position < 0 ? '' : 'everything up to '
    await terminal.result(`${directory ?? toBucket} has ${extent}${textOf(point)}`, point)
    if (point.endedEarly)
      terminal.note(
        'The next points were made with a clock that was wrong, so they may be later than --as-of. Pass a position to get one of them',
      )
    return undefined
  },
})
