// Forwards the calls of a pull consumer to the node that runs it, over the link if possible, and otherwise through the
// journal.

import type { OwnerReply } from '../consumers/ownership/protocol.js'
import { type PullRequest, type ReceiveReply, releasesOf } from '../consumers/pull/calls.js'
import type { OtherNodes } from '../consumers/pull/pull-consumers.js'
import { pullConsumers } from '../consumers/pull/pull-consumers.js'
import { ERASED } from '../consumers/state/erasure.js'
import type { CallDeclaration } from '../core/calls/writer.js'
import type { WriterContext } from '../core/context.js'
import { type ErrorData, fromData, toData } from '../core/errors/error-data.js'
import { unlessAborted } from '../core/loop/abort.js'
import { timeoutSignal } from '../core/loop/platform.js'
import { within } from '../core/loop/time.js'
import { readEvents } from '../core/read/by-position.js'
import type { Session } from '../core/read/session.js'
import type { Cluster } from './cluster.js'
import type { PeerAddress } from './interface/node-settings.js'
import { CONSUMER_LEASES } from './leases.js'
import { Peers } from './peers.js'

/** A forwarded call waits at most this long for events, so that a silent node is detected. */
const WAIT_MS = 5000
const REPLY_MS = 4000

/** The receiver is named, because its address may lead to a different node. */
interface ForwardedPull {
  readonly node: string
  readonly request: PullRequest
}

/** A consumer's error is returned as a result, to distinguish it from a failure of the link. */
type ForwardedReply = { readonly reply: OwnerReply } | { readonly error: ErrorData }

export const FORWARD_PULL: CallDeclaration<ForwardedPull, ForwardedReply | undefined> = {
  name: 'forwardPull',
  action: 'Forwarding the calls of a consumer to another node',
  right: 'admin',
  lasts: 'long',
}

/** Handles a forwarded call. Returns undefined if it was meant for another node. */
export async function answerForwarded(
  context: WriterContext,
  { members }: Cluster,
  { node, request }: ForwardedPull,
  signal: AbortSignal | undefined,
): Promise<ForwardedReply | undefined> {
  if (node !== members.id) return undefined
  return pullConsumers(context)
    .requestHere(request, signal)
    .then(
      (reply) => ({ reply }),
      (error: unknown) => ({ error: toData(error) }),
    )
}

/** A request through the journal is stored, so it must not quote an event that was deleted or redacted meanwhile. */
async function withoutDeleted(session: Session, request: PullRequest): Promise<PullRequest> {
  if (request.to !== 'settle' || request.entries.every(({ error }) => !error)) return request
  const positions = request.entries.map(({ position }) => position)
  const events = await readEvents(session, positions, false)
  const entries = request.entries.map((entry, nth) =>
    entry.error && events[nth]?.redacted !== false ? { ...entry, error: ERASED } : entry,
  )
  return { ...request, entries }
}

export class PullForwarder implements OtherNodes {
  readonly #cluster: Cluster
  readonly #session: Session
  readonly #peers: Peers | undefined

  constructor(
    cluster: Cluster,
    { shutdown, session }: WriterContext,
    link: PeerAddress | undefined,
  ) {
    this.#cluster = cluster
    this.#session = session
    this.#peers =
      link &&
      new Peers(
        link,
        session.health.conditions,
        (url) =>
          `The node at ${url} runs a consumer, and is reached through the journal, which is slower.`,
      )
    shutdown.add('node', async () => this.#peers?.close())
  }

  async request(given: PullRequest, signal: AbortSignal | undefined): Promise<OwnerReply> {
    const waitMs = given.to === 'receive' ? Math.min(given.waitMs, WAIT_MS) : 0
    const request = { ...given, waitMs }
    const answer = await this.#overLink(request, waitMs + REPLY_MS, signal)
    if (answer === undefined) return this.#throughJournal(request, signal)
    if ('error' in answer) throw fromData(answer.error)
    return answer.reply
  }

  async #overLink(
    request: PullRequest,
    timeoutMs: number,
    signal: AbortSignal | undefined,
  ): Promise<ForwardedReply | undefined> {
    const [peers, { leases, members }] = [this.#peers, this.#cluster]
    const node = peers && (await leases.nodeOf(CONSUMER_LEASES + request.name))
    const url = node && members.urlOf(node)
    if (!url || !peers.mayTry(url)) return undefined
    try {
      const call = (await peers.connect(url)).call(FORWARD_PULL, { node, request }, { signal })
      const answer = await within(timeoutMs, call, undefined)
      if (answer === undefined) peers.avoid(url)
      return answer
    } catch (error) {
      signal?.throwIfAborted()
      peers.avoid(url, error)
      return undefined
    }
  }

  /** A request in the journal cannot be cancelled, so any events that it receives after an abort are released. */
  async #throughJournal(request: PullRequest, signal?: AbortSignal): Promise<OwnerReply> {
    const { name } = request
    const timeout = timeoutSignal(3 * WAIT_MS)
    const asking = this.#cluster.requests.ask(
      CONSUMER_LEASES + name,
      async () => ({ to: 'pull', given: await withoutDeleted(this.#session, request) }),
      timeout,
    )
    const release = async (reply: OwnerReply): Promise<void> => {
      const entries = releasesOf((reply?.value as ReceiveReply | undefined)?.grants ?? [])
      if (entries.length > 0) await this.#throughJournal({ to: 'settle', name, entries })
    }
    try {
      return await unlessAborted(asking, signal)
    } catch (error) {
      asking.then(release).catch(() => {})
      throw error
    }
  }

  leaseOf(name: string): Promise<string | undefined> {
    return this.#cluster.leases.idOf(CONSUMER_LEASES + name)
  }

  preempt<T>(name: string, work: () => Promise<T>): Promise<T> {
    return this.#cluster.leases.preempt(CONSUMER_LEASES + name, work)
  }
}
