// Lets a server's thread ask about the vault. The vault and its keys stay in the program's thread.

import { once } from 'node:events'
import { MessageChannel, type MessagePort } from 'node:worker_threads'
import { nodeProblemOf } from '../../cluster/interface/default-vault.js'
import type { StoreContext } from '../../core/context.js'
import { type ErrorData, fromData, toData } from '../../core/errors/error-data.js'
import { within } from '../../core/loop/time.js'
import { erasedAmong } from '../../personal/vault/gate.js'
import { ofVault } from '../../personal/vault/vault.js'
import { type VaultStatus, vaultStatus } from '../../personal/vault/vault-status.js'
import { vaultProblems } from '../../problems/problems.js'
import type { NodeProblem, Problem } from '../../types/index.js'

/** Half of the default timeout of a Kubernetes probe. */
const BUSY_MS = 500

type Question =
  | { readonly subjects: readonly string[] }
  | { readonly boundTo: string | undefined }
  | 'problems'
  | 'node'
type Reply<T> = { readonly value: T } | { readonly error: ErrorData }

/** Returns a port for the functions below. It closes when the thread that it is transferred to ends. */
export function vaultPortOf(vault: StoreContext): MessagePort {
  const { port1, port2 } = new MessageChannel()
  port1.on('message', async ([question, reply]: [Question, MessagePort]) => {
    const answer: Reply<unknown> = await answerTo(question, vault).then(
      (value) => ({ value }),
      (error: unknown) => ({ error: toData(ofVault(error)) }),
    )
    reply.postMessage(answer)
  })
  port1.unref()
  return port2
}

function answerTo(question: Question, vault: StoreContext): Promise<unknown> {
  if (question === 'problems') return vaultProblems(vault)
  if (question === 'node') return nodeProblemOf(vault)
  return 'subjects' in question
    ? erasedAmong(vault, question.subjects)
    : vaultStatus(vault, question.boundTo)
}

async function ask<T>(port: MessagePort, question: Question): Promise<T> {
  const { port1, port2: reply } = new MessageChannel()
  port.postMessage([question, reply], [reply])
  const [answer] = (await once(port1, 'message')) as [Reply<T>]
  port1.close()
  if ('error' in answer) throw fromData(answer.error)
  return answer.value
}

export const askErased = (port: MessagePort, subjects: readonly string[]): Promise<string[]> =>
  ask(port, { subjects })

export const askStatus = (port: MessagePort, boundTo: string | undefined): Promise<VaultStatus> =>
  ask(port, { boundTo })

export const askProblems = (port: MessagePort): Promise<Problem[]> => ask(port, 'problems')

/** A program that blocks its thread must not fail the health checks of its server. */
export const askNodeProblem = (port: MessagePort): Promise<NodeProblem | undefined> =>
  within(BUSY_MS, ask<NodeProblem | undefined>(port, 'node'), undefined)
