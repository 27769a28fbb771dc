import { command, OUTPUT } from '../command.js'
import { FILTERS } from '../filters.js'
import { runHiding } from '../hiding.js'
import { STORE } from '../stores.js'

export const redact = command({
  summary: 'show what a redaction would take out of events, or take it out',
  words: 'DIR',
  options: {
    ...FILTERS,
    member: {
      type: 'string',
      multiple: true,
      value: 'NAME',
      help: 'hide this member at the top of payload and metadata; default: both as a whole',
    },
    'remove-tag': {
      type: 'string',
      multiple: true,
      value: 'TAG',
      help: 'hide this tag, instead of the whole payload and metadata',
    },
    'remove-all-tags': { type: 'boolean', help: 'the same for every tag' },
    archive: { type: 'string', value: 'FILE', help: 'export the events before they are redacted' },
    yes: { type: 'boolean', short: 'y', help: 'redact the events, instead of counting them' },
    list: { type: 'boolean', help: 'list the redactions that are in force' },
    undo: { type: 'string', value: 'ID', help: 'undo a redaction' },
    ...OUTPUT,
    ...STORE,
  },
  examples: [
    'tetralog redact data --entity customer:7 --member name --member email',
    'tetralog redact data --entity customer:7 --member name --member email --yes',
    'tetralog redact data --tag email:ada@example.org --remove-tag email:ada@example.org --yes',
    'tetralog redact data --list',
  ],
  notes: `The events stay, and no reader sees what is taken out. Only events that lose something count. The files have it until
'tetralog compact'. --id, --tag, --payload and --metadata choose events; --member and --remove-tag say what they lose.`,
  run(call) {
    const members = call.values.member
    const tags = call.values['remove-all-tags'] || call.values['remove-tag']
    const ofTags = tags === true ? ['all tags'] : (tags ?? []).map((tag) => `the tag '${tag}'`)
    const what =
      [...(members ?? []).map((name) => `'${name}'`), ...ofTags].join(', ') ||
      'payload and metadata'
    return runHiding(call, {
      hide: (store, match, options) => store.redact(match, { ...options, members, tags }),
      noun: 'redaction',
      isListed: ({ kind }) => kind === 'redact',
      found: [
        `has something to redact. Run this with '--yes' to hide ${what} in it`,
        `have something to redact. Run this with '--yes' to hide ${what} in them`,
      ],
      done: ['is redacted', 'are redacted'],
      undone: ['has back what was hidden', 'have back what was hidden'],
    })
  },
})
