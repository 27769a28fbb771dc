import { on } from 'node:events'
import { emitKeypressEvents } from 'node:readline'
import { Browser, type Keypress, type Screen } from '../browse/browser.js'
import { command, UsageError } from '../command.js'
import { STORE, withReader } from '../stores.js'
import type { StandardStreams } from '../terminal.js'
import { pad } from '../text.js'

const REVERSED = '\x1b[7m'
const PLAIN = '\x1b[0m'

/** The terminal's alternate screen. `leave()` restores what was shown before. */
class FullScreen implements Screen {
  readonly #stdin: NodeJS.ReadStream
  readonly #stdout: NodeJS.WriteStream

  constructor({ stdin, stdout }: StandardStreams) {
    this.#stdin = stdin
    this.#stdout = stdout
  }

  get rows(): number {
    return this.#stdout.rows || 24
  }

  get columns(): number {
    return this.#stdout.columns || 80
  }

  enter(): void {
    this.#stdin.setRawMode(true)
    this.#stdout.write('\x1b[?1049h\x1b[?25l')
  }

  leave(): void {
    this.#stdout.write('\x1b[?25h\x1b[?1049l')
    this.#stdin.setRawMode(false)
  }

  draw(lines: readonly string[], selected: number | undefined): void {
    const shown = lines.map((line, nth) => {
      const isMarked = nth === selected || nth === 0
      return `${isMarked ? `${REVERSED}${pad(line, this.columns)}${PLAIN}` : line}\x1b[K`
    })
    this.#stdout.write(`\x1b[H${shown.join('\r\n')}`)
  }
}

export const browse = command({
  summary: 'explore a store interactively, in the terminal',
  usage: 'DIR',
  options: STORE,
  examples: ['tetralog browse data'],
  notes: `The browser shows the entities, the events of each entity, and single events in full. Event lists
grow as new events are stored.

Move with the arrow keys, Enter and Esc. Press '/' to filter, 'a' to show all events, and 'q' to
quit.`,
  async run(call) {
    const { streams } = call.terminal
    const { stdin, stdout } = streams
    if (!stdin.isTTY || !stdout.isTTY) throw new UsageError("'tetralog browse' needs a terminal")
    await withReader(call, async (store) => {
      const screen = new FullScreen(streams)
      const browser = new Browser(store, screen)
      emitKeypressEvents(stdin)
      screen.enter()
      const redraw = (): void => browser.draw()
      try {
        await browser.start()
        stdout.on('resize', redraw)
        const keys = on(stdin, 'keypress', { signal: call.signal }) as AsyncIterable<
          [string, Keypress]
        >
        for await (const [, key] of keys) {
          if ((key.ctrl && key.name === 'c') || !(await browser.press(key))) break
        }
      } finally {
        stdout.off('resize', redraw)
        browser.close()
        screen.leave()
        stdin.pause()
      }
    })
    return undefined
  },
})
