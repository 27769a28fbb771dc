import type { IndexInfo } from '../../types/index.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { jsonOf } from '../filters.js'
import { WRITTEN_STORE, withReader, withWriter } from '../stores.js'
import { type Cell, writeList } from '../table.js'
import { size } from '../terminal.js'

export const indexes = command({
  summary: 'list, create and delete indexes',
  usage: 'DIR [NAME]',
  options: {
    on: {
      type: 'string',
      value: 'PATH',
      help: "create the index NAME on 'payload.FIELD', 'metadata.FIELD' or 'id'",
    },
    fact: {
      type: 'string',
      multiple: true,
      short: 'f',
      value: 'NAME',
      help: 'with --on: index only this fact',
    },
    delete: { type: 'boolean', help: 'delete the index NAME' },
    ...OUTPUT,
    ...WRITTEN_STORE,
  },
  examples: [
    'tetralog indexes data',
    'tetralog indexes data customer --on payload.customer.id --fact placed',
    'tetralog indexes data customer --delete',
  ],
  notes: `If a field has a dot in its name, pass PATH as a JSON array: '["payload","a.b"]'.`,
  manual: ['docs/guides/querying.md'],
  async run(call) {
    const { args, values, terminal, signal } = call
    const [, name] = args
    const { on, fact, delete: deletes } = values
    if (fact !== undefined && on === undefined) throw new UsageError('--fact goes with --on')
    const changes = [on, deletes].filter((one) => one !== undefined).length
    if (changes > 0 && name === undefined)
      throw new UsageError('NAME is missing: pass the name of the index')
    if (changes !== (name === undefined ? 0 : 1))
      throw new UsageError('NAME goes with one of --on and --delete')
    if (name !== undefined) {
      const path = on?.startsWith('[') ? (jsonOf(on, '--on') as string[]) : on
      await withWriter(call, false, async (store) => {
        if (path !== undefined) {
          await store.indexes.create(
            { name, on: path, fact },
            { signal, onProgress: terminal.progress },
          )
        } else if (!(await store.indexes.delete(name)))
          throw new Error(`there is no index '${name}'`)
      })
    }
    const headings = ['index', 'on', 'facts', 'position', 'size']
    await withReader(call, (store) => writeList(terminal, headings, store.indexes.list(), cellsOf))
    return undefined
  },
})

function cellsOf({ name, on, fact, position, sizeBytes }: IndexInfo): Cell[] {
  return [name, [on].flat().join('.'), fact?.join(', ') ?? 'all', position, size(sizeBytes)]
}
