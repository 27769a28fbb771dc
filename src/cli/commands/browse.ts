import { on } from 'node:events'
import { emitKeypressEvents } from 'node:readline'
import { Browser, type Key, type Screen } from '../browse/browser.js'
import { command, UsageError } from '../command.js'
import { STORE, withReader } from '../stores.js'
import type { Streams } from '../terminal.js'
import { pad } from '../text.js'

const REVERSED = '\x1b[7m'
const PLAIN = '\x1b[0m'

/** The whole terminal, which is as it was after `leave`. */
class FullScreen implements Screen {
  readonly #stdin: NodeJS.ReadStream
  readonly #stdout: NodeJS.WriteStream

  constructor({ stdin, stdout }: Streams) {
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
  summary: 'look around in a store, in the terminal',
  words: 'DIR',
  options: STORE,
  examples: ['tetralog browse data'],
  notes: `It shows the entities, the events of each, and an event in full. Event lists grow as events are stored.
Arrows, Enter and Esc move, '/' filters, 'a' shows all events, 'q' ends it.`,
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
        const keys = on(stdin, 'keypress', { signal: call.signal }) as AsyncIterable<[string, Key]>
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
