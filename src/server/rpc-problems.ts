// Adds what a server knows of the vault to the writer's report, for a client that has not opened the vault.

import type { MessagePort } from 'node:worker_threads'
import type { Writer } from '../core/calls/writer.js'
import { TIMEOUTS } from '../core/loop/timeouts.js'
import type { ProblemsRequest } from '../problems/calls.js'
import { WRITER_PROBLEMS } from '../problems/calls.js'
import { orUnknown } from '../problems/problems.js'
import { askProblems } from './program/vault-port.js'

export function withVaultProblems(writer: Writer, vaultPort: MessagePort | undefined): Writer {
  const call: Writer['call'] = (declared, args, options) => {
    if (declared.name !== WRITER_PROBLEMS.name) return writer.call(declared, args, options)
    // The request is not passed on, because a client must not be able to silence the writer's log.
    const report = writer.call(declared, undefined as never, options)
    if (!vaultPort || !(args as ProblemsRequest | undefined)?.lacksVault) return report
    // A silent vault must not make the client take its server for unreachable.
    const ofVault = orUnknown('vault', TIMEOUTS.problems / 2, askProblems(vaultPort))
    return report.then(async (found) => ({ ...found, ofVault: await ofVault }))
  }
  return { ...writer, call }
}
