// Decides whether a subscription may skip expired events. `Store` and the HTTP client share it.

export const EVENTS_MISSED =
  'The subscription would skip events that may match it, because they have expired or were lost. Name the facts in its filter if they cannot match, use a consumer, for which retention rules wait, or pass partial: true (--partial) to continue with the remaining events.'

export class MissedCheck {
  readonly #partial: boolean
  #isStrict: boolean

  /** A subscription from the start of the log asks for the events that are left, so it may skip until it has caught up. */
  constructor(partial: boolean, isFromStart: boolean) {
    this.#partial = partial
    this.#isStrict = !isFromStart
  }

  /** Takes each batch in turn, with the number of events that it has skipped. Returns whether it must not be delivered. */
  refuses(missed: number, isLive: boolean): boolean {
    const isRefused = missed > 0 && this.#isStrict && !this.#partial
    this.#isStrict ||= isLive
    return isRefused
  }
}
