// Publishes a diagnostics event when a node comes up or goes down, and when another node becomes the writer.
import { clusterChanges } from '../core/health/telemetry.js'
import type { ClusterChange, NodeInfo } from '../types/index.js'

export class ClusterChanges {
  readonly #path: string
  #up: ReadonlySet<string> = new Set()
  #writer: string | undefined

  constructor(path: string) {
    this.#path = path
  }

  noteNodes(nodes: readonly NodeInfo[]): void {
    const before = this.#up
    this.#up = new Set(nodes.filter(({ away }) => !away).map(({ id }) => id))
    for (const node of before) if (!this.#up.has(node)) this.#publish('down', node)
    for (const node of this.#up) if (!before.has(node)) this.#publish('up', node)
  }

  noteWriter(node: string | undefined): void {
    if (node === undefined || node === this.#writer) return
    this.#writer = node
    this.#publish('writer', node)
  }

  #publish(change: ClusterChange['change'], node: string): void {
    clusterChanges.publish({ path: this.#path, change, node } satisfies ClusterChange)
  }
}
