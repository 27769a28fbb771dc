// Lets a caller of `consumers.settle()` name its own lease by the event's position. To the writer, a position means the
// event's current lease, which after a retry or an expiry may be another worker's.

/** Leases may expire, or be settled elsewhere, so the older half is forgotten at this size. */
const MAX_EVENTS = 65_536

export class ReceivedEvents<T extends { readonly lease: unknown; readonly worker: unknown }> {
  #events = new Map<string, T | (Omit<T, 'lease'> & { readonly lease: undefined })>()

  /** Once two workers of this caller have had an event, its position no longer identifies a lease. */
  add(consumer: string, position: number, received: T): void {
    if (this.#events.size >= MAX_EVENTS)
      this.#events = new Map([...this.#events].slice(MAX_EVENTS / 2))
    const key = `${position} ${consumer}`
    const earlier = this.#events.get(key) ?? received
    const isAmbiguous = earlier.worker !== received.worker || earlier.lease === undefined
    this.#events.set(key, isAmbiguous ? { ...received, lease: undefined } : received)
  }

  get(consumer: string, position: number) {
    return this.#events.get(`${position} ${consumer}`)
  }

  delete(consumer: string, position: number): void {
    this.#events.delete(`${position} ${consumer}`)
  }
}
