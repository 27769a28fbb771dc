import { generateKey } from '../../files/secrets.js'
import { generateSigner } from '../../integrity/signer.js'
import { Store } from '../../store.js'
import { command, OUTPUT, UsageError } from '../command.js'
import { withFlag } from '../flag-names.js'
import { integrityOf, KEYS } from '../keys.js'

export const keygen = command({
  summary: 'generate a key, or a signer and its verifier',
  usage: '[NAME]',
  options: {},
  examples: ['(umask 077; tetralog keygen > keys)', 'tetralog keygen example.com/shop'],
  notes: `Without NAME it prints a key for --keys. With the NAME of a store it prints two lines: the secret
signer for --signer, and the public verifier.`,
  manual: ['docs/guides/tamper-evidence.md'],
  async run({ args: [name], terminal }) {
    if (name === undefined) await terminal.line(generateKey())
    else {
      const { signer, verifier } = generateSigner(name)
      await terminal.line(`${signer}\n${verifier}`)
    }
    return undefined
  },
})

export const protect = command({
  summary: 'add MACs to a store, so that changes made without its keys are detected',
  usage: 'DIR',
  needsFiles: true,
  options: {
    keys: KEYS.keys,
    'no-history': {
      type: 'boolean',
      help: 'protect only new events, and leave the existing ones without MACs',
    },
    ...OUTPUT,
  },
  examples: ['tetralog protect data --keys /etc/shop/keys'],
  notes: `No process may have the store open for writing. Protection cannot be undone.

Run the command again after an interruption, or to protect the history later.`,
  manual: ['docs/guides/tamper-evidence.md'],
  async run({ args, values, terminal, signal }) {
    const directory = args[0] as string
    const keys = integrityOf(values)?.keys
    if (keys === undefined) {
      throw new UsageError("--keys or TETRALOG_KEYS is missing: 'tetralog keygen' makes a key")
    }
    const history = values['no-history'] !== true
    const onProgress = terminal.progress
    const result = await Store.protect(directory, { keys, history, signal, onProgress }).catch(
      (error: Error) => {
        throw new Error(
          withFlag(error, (argument) => (argument === 'path' ? directory : undefined)),
          { cause: error },
        )
      },
    )
    const part = result.from === 0 ? '' : ` from position ${result.from} on; open it with --legacy`
    await terminal.result(`${directory} is protected${part}`, result)
    return undefined
  },
})
