import { command, OUTPUT } from '../command.js'
import { runDeletionCommand } from '../deletion-command.js'
import { FILTERS } from '../filters.js'
import { WRITTEN_STORE } from '../stores.js'

export const redact = command({
  summary: 'hide fields or tags of events, or preview that',
  usage: 'DIR',
  options: {
    ...FILTERS,
    member: {
      type: 'string',
      multiple: true,
      value: 'NAME',
      help: "hide only this field of the payload and the metadata, such as 'name' or 'payment.card'",
    },
    'remove-tag': {
      type: 'string',
      multiple: true,
      value: 'TAG',
      help: 'hide this tag, instead of the whole payload and metadata',
    },
    'remove-all-tags': {
      type: 'boolean',
      help: 'hide all tags, instead of the whole payload and metadata',
    },
    content: {
      type: 'boolean',
      help: 'hide the whole payload and metadata as well as the tags',
    },
    archive: {
      type: 'string',
      value: 'FILE',
      help: 'export the events to FILE before redacting them',
    },
    partial: {
      type: 'boolean',
      help: 'go ahead although states or tables then lack expired events',
    },
    yes: { type: 'boolean', short: 'y', help: 'redact the events, instead of only counting them' },
    list: { type: 'boolean', help: 'list the redactions in force, and who made them' },
    undo: { type: 'string', value: 'ID', help: 'undo a redaction that is not yet compacted' },
    ...OUTPUT,
    ...WRITTEN_STORE,
  },
  examples: [
    'tetralog redact data --entity customer:7 --member name --member email',
    'tetralog redact data --entity customer:7 --member name --member email --yes',
    'tetralog redact data --tag email:ada@example.org --remove-tag email:ada@example.org --yes',
    'tetralog redact data --list',
  ],
  notes: `The filters select the events, and at least one is required. By default the whole payload and
metadata are hidden. --member, --remove-tag and --remove-all-tags name the parts to hide instead.
Without --yes, the command only counts the events that would lose something.

The events stay in the log, and no reader sees the hidden parts. Those stay in the files until
'tetralog compact'.`,
  manual: ['docs/concepts/deletion.md', 'docs/guides/erase-a-person.md'],
  run(call) {
    const { member: members, content } = call.values
    const tags = call.values['remove-all-tags'] || call.values['remove-tag']
    const ofTags = tags === true ? ['all tags'] : (tags ?? []).map((tag) => `the tag '${tag}'`)
    const what =
      [
        ...(content ? ['payload and metadata'] : []),
        ...(members ?? []).map((name) => `'${name}'`),
        ...ofTags,
      ].join(', ') || 'payload and metadata'
    return runDeletionCommand(call, {
      hide: (store, match, options) => store.redact(match, { ...options, members, tags, content }),
      noun: 'redaction',
      isListed: ({ kind }) => kind === 'redact',
      found: [
        `has something to redact. Run this with '--yes' to hide ${what} in it`,
        `have something to redact. Run this with '--yes' to hide ${what} in them`,
      ],
      done: ['is redacted', 'are redacted'],
      undone: ['has its hidden parts again', 'have their hidden parts again'],
    })
  },
})
