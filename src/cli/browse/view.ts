// A page of the browser.

/** Names of keys, as node:readline returns them. */
export type Key = string

export interface View {
  readonly title: string
  /** The keys that do something here, beside those that move. */
  readonly help: string
  /** The beginning of the filter line; undefined if there is nothing to filter. */
  readonly filter: string | undefined
  /** Returns at most `height` lines, and the index of the one that is selected. */
  show(
    height: number,
    width: number,
  ): { readonly lines: readonly string[]; readonly selected?: number }
  /** Moves by a number of lines; infinities are the ends. */
  move(by: number): Promise<void>
  /** Returns the view of what is selected. */
  open(): Promise<View | undefined>
  /** Returns this view with another filter, or throws a UsageError. */
  filtered(text: string): Promise<View>
  close(): void
}
