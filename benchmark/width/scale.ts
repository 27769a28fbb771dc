// The sizes and payloads of a run. Each process sets them once, before it builds the rows.

export interface Scale {
  /** The factor for the lengths of logs, streams and states. */
  readonly sizes: number
  /** The factor for the bytes of a payload. */
  readonly payloads: number
  readonly isSmoke: boolean
}

export let scale: Scale = { sizes: 1, payloads: 1, isSmoke: false }

export function setScale(given: Scale): void {
  scale = given
}

export const scaled = (usual: number): number => Math.max(1, Math.round(usual * scale.sizes))

/** Numbers of callers and readers are not scaled, because each row has its variants for those. A smoke run has few. */
export const concurrent = (count: number): number => (scale.isSmoke ? Math.min(count, 3) : count)
