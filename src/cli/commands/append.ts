import { parseExact } from '../../core/codec/exact-numbers.js'
import type { NewEvent } from '../../types/index.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { jsonOf, timeOf } from '../filters.js'
import { APPENDED_STORE, withAppender } from '../stores.js'

export const append = command({
  summary: 'append an event',
  usage: 'DIR ENTITY FACT [PAYLOAD]',
  options: {
    text: { type: 'boolean', help: 'store PAYLOAD as text, instead of parsing it as JSON' },
    scope: { type: 'string', short: 's', value: 'PATH', help: "the event's scope" },
    tag: { type: 'string', multiple: true, short: 't', value: 'TAG', help: 'a tag for the event' },
    time: { type: 'string', value: 'TIME', help: 'when the event occurred; default: now' },
    metadata: { type: 'string', short: 'm', value: 'JSON', help: "the event's metadata" },
    expect: {
      type: 'string',
      value: 'VERSION',
      help: "the version that the entity must have, or 'none' or 'exists'",
    },
    id: {
      type: 'string',
      value: 'UUID',
      help: "the event's id, which makes it safe to run the command again",
    },
    ...OUTPUT,
    ...APPENDED_STORE,
  },
  examples: [
    'tetralog append data order:1 cancelled',
    `tetralog append data order:1 refunded '{"cents":500}' --expect 4 --metadata '{"by":"ada"}'`,
  ],
  notes: `If a program of the store has schemas, pass them with --schemas, or pass the URL of its server.
Commands cannot encrypt, so a fact that is declared as personal is refused.`,
  manual: ['docs/operating/command-line.md'],
  async run(call) {
    const { args, values, terminal } = call
    const [, entity = '', fact = '', payload] = args
    const { text, scope, tag, time, metadata, id } = values
    const event: NewEvent = {
      entity,
      fact,
      ...(payload !== undefined && { payload: text ? payload : payloadOf(payload) }),
      ...(scope !== undefined && { scope }),
      ...(tag && { tags: tag }),
      ...(time !== undefined && { clock: timeOf(time, false) }),
      ...(metadata !== undefined && { metadata: jsonOf(metadata, '--metadata') }),
      ...(id !== undefined && { id }),
    }
    const expect = expectationOf(values.expect)
    await withAppender(call, false, async (store) => {
      const { position, version, duplicate, deleted } = await store.append(event, { expect })
      const location = `position ${position}, version ${version} of ${entity}`
      const text = `${duplicate ? 'Already stored' : 'Stored'} at ${location}`
      const since = deleted ? ', and deleted since: nothing is stored, because the id is taken' : ''
      await terminal.result(text + since, { position, version, duplicate, deleted })
    })
    return undefined
  },
})

function payloadOf(text: string): unknown {
  try {
    return parseExact(text)
  } catch {
    throw new UsageError(`PAYLOAD must be JSON, not '${text}': add --text if it is text`)
  }
}

function expectationOf(text: string | undefined): 'any' | 'none' | 'exists' | number {
  if (text === undefined) return 'any'
  if (text === 'none' || text === 'exists' || text === 'any') return text
  if (/^\d+$/.test(text)) return Number(text)
  throw new UsageError(`--expect must be a version, 'none' or 'exists', not '${text}'`)
}
