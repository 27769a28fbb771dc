// A page of the browser.

/** Names of keys, as node:readline returns them. */
export type KeyName = string

export interface BrowserPage {
  readonly title: string
  /** A hint about this view's own keys, for the status line. */
  readonly help: string
  /** The initial text of the filter line, or undefined if the view cannot be filtered. */
  readonly filter: string | undefined
  /** Returns at most `height` lines, and the index of the one that is selected. */
  show(
    height: number,
    width: number,
  ): { readonly lines: readonly string[]; readonly selected?: number }
  /** Moves by a number of lines. An infinite number moves to the start or the end. */
  move(by: number): Promise<void>
  /** Returns the view of what is selected. */
  open(): Promise<BrowserPage | undefined>
  /** Returns this view with another filter, or throws a UsageError. */
  filtered(text: string): Promise<BrowserPage>
  close(): void
}
