// Times as text: what is read, and what is refused with its reason.
import { expect, test } from 'vitest'
import { isoTime, readTime } from '../../../src/core/validate/time.js'

test.each([
  ['2021-03-01T01:02:45.866123456Z', '2021-03-01T01:02:45.866123456Z'],
  ['2021-03-01 01:02:45.866+01', '2021-03-01T00:02:45.866000000Z'],
  ['2021-03-01 01:02:45 -0130', '2021-03-01T02:32:45.000000000Z'],
  ['2021-03-01 01:02:45 UTC', '2021-03-01T01:02:45.000000000Z'],
  ['2021-03-01 01:02:45 +0100 CET', '2021-03-01T00:02:45.000000000Z'],
  ['2021-03-01T01:02:45+01:00[Europe/Berlin]', '2021-03-01T00:02:45.000000000Z'],
  ['20210301T010245Z', '2021-03-01T01:02:45.000000000Z'],
  ['2021-03-01T01:02:45,5Z', '2021-03-01T01:02:45.500000000Z'],
  ['2020-02-29T24:00Z', '2020-03-01T00:00:00.000000000Z'],
])('%s is a time with its zone', (text, time) => {
  const read = readTime(text)
  expect(typeof read === 'object' && isoTime(read.ns, 9)).toBe(time)
  expect(read).toMatchObject({ hasZone: true, isDay: false })
})

test('a day, and a time without a zone, say that they are so', () => {
  expect(readTime('2021-03-01')).toMatchObject({ hasZone: false, isDay: true })
  expect(readTime('2021-03-01T08:00')).toMatchObject({ hasZone: false, isDay: false })
})

test.each([
  ['2026-02-30T08:00:00Z', /no day 2026-02-30/],
  ['2025-02-29', /no day/],
  ['2026-13-01', /no day/],
  ['2026-02-03T24:00:01Z', /no 24:00:01/],
  ['2026-02-03T08:60Z', /no 08:60/],
  ['2016-12-31T23:59:60Z', /leap second/],
  ['2026-02-03T08:00+25:00', /no zone \+25:00/],
  ['2026-02-03T08:00 CET', /'CET' is not a supported time zone/],
  ['2026-02-03T08:00:00[Europe/Berlin]', /'Europe\/Berlin' is not a supported time zone/],
  ['', /empty/],
  ['1704164645', /seconds since 1970, it is '2024-01-02T03:04:05.000Z'/],
  ['1704164645123', /milliseconds since 1970, it is '2024-01-02T03:04:05.123Z'/],
  ['20240102', /digits alone/],
  ['01/02/2026', /^$/],
])('%j is none, for a reason', (text, reason) => {
  expect(readTime(text)).toMatch(reason)
})
