// @ts-check
// Plots a value over time. The SVG stretches with its card, so the labels are HTML, which is not distorted.
import { fill, h, svg } from './dom.js'
import { dayAndTime, moment } from './format.js'

/** @typedef {[time: number, value: number]} Point */

const DAY_MS = 86_400_000

/**
 * @param {string} title
 * @param {(value: number) => string} format
 * @param {number} [unit] 1024 for bytes, so that the top of the scale is round in their units.
 */
export function plot(title, format, unit = 1000) {
  /** @type {Point[]} */
  let points = []
  let top = 1
  /** @type {number | undefined} Where the pointer is, from 0 to 1. */
  let pointed
  const area = svg('path', { class: 'area' })
  const line = svg('path', { class: 'line' })
  const mark = svg('path', { class: 'mark' })
  const drawing = svg(
    'svg',
    { viewBox: '0 0 100 100', preserveAspectRatio: 'none', role: 'img', 'aria-label': title },
    svg('path', { class: 'grid', d: 'M0 0H100M0 50H100M0 100H100' }),
    [area, line, mark],
  )
  const reading = h('span', { class: 'reading' })
  const scale = h('div', { class: 'scale', 'aria-hidden': 'true' })
  const times = h('div', { class: 'times', 'aria-hidden': 'true' })
  const waiting = h('p', { class: 'waiting' }, 'Measuring…')

  const start = () => points[0]?.[0] ?? 0
  const span = () => Math.max((points.at(-1)?.[0] ?? 0) - start(), 1)
  const xOf = (/** @type {number} */ time) => ((time - start()) / span()) * 100
  const timeOf = (/** @type {number} */ time) =>
    dayAndTime(time)[Date.now() - start() > DAY_MS ? 0 : 1]

  function read() {
    const away = (/** @type {Point} */ [time]) => Math.abs(xOf(time) - (pointed ?? 1) * 100)
    const point = points.toSorted((one, other) => away(one) - away(other))[0]
    const isShown = point !== undefined && pointed !== undefined
    mark.setAttribute('d', isShown ? `M${xOf(point[0])} 0V100` : '')
    fill(reading, isShown && `${format(point[1])} at ${timeOf(point[0])}`)
  }
  drawing.addEventListener('pointermove', ({ clientX }) => {
    const { left, width } = drawing.getBoundingClientRect()
    pointed = (clientX - left) / width
    read()
  })
  drawing.addEventListener('pointerleave', () => {
    pointed = undefined
    read()
  })

  return {
    element: h(
      'section',
      { class: 'card plot' },
      h('div', { class: 'plot-top' }, h('h2', {}, title), reading),
      h('div', { class: 'frame' }, scale, drawing, times, waiting),
    ),
    /** @param {Point[]} given */
    draw(given) {
      const [first, last] = [given[0], given.at(-1)]
      if (first === undefined || last === undefined || given.length < 2) return
      points = given
      const most = Math.max(...points.map(([, value]) => value))
      top = roundAbove(most, unit)
      const path = points.map(([time, value]) => `${xOf(time)} ${100 - (value / top) * 100}`)
      line.setAttribute('d', `M${path.join('L')}`)
      area.setAttribute('d', `M0 100L${path.join('L')}V100Z`)
      const course = `${format(first[1])} at ${moment(first[0])}, ${format(last[1])} at ${moment(last[0])}`
      drawing.setAttribute('aria-label', `${title}: ${course}, at most ${format(most)}`)
      fill(
        scale,
        [top, top / 2, 0].map((value) => h('span', {}, format(value))),
      )
      fill(
        times,
        [first, last].map(([time]) => h('span', {}, timeOf(time))),
      )
      waiting.remove()
      read()
    },
  }
}

/**
 * @param {number} value
 * @param {number} unit
 */
function roundAbove(value, unit) {
  if (value < 2) return 2
  const large = unit ** Math.floor(Math.log(value) / Math.log(unit))
  const step = large * 10 ** Math.floor(Math.log10(value / large))
  return step * ([1.2, 1.6, 2, 3, 4, 6, 8].find((times) => times * step > value) ?? 10)
}
