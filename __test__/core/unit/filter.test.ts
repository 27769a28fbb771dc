import { describe, expect, test } from 'vitest'
import { Packer } from '../../../src/core/codec/packer.js'
import { checkFilters, FILTER_KEYS } from '../../../src/core/read/filter.js'
import { writeFilters } from '../../../src/core/read/filter-packer.js'
import { PackedReader, readFilters } from '../../helpers/packed.js'
import { refusedArgument } from '../../helpers/refusals.js'

function pack(filter: unknown): Record<string, unknown>[] {
  const packer = new Packer()
  writeFilters(packer, checkFilters(filter, 'filter'))
  return readFilters(new PackedReader(packer.written()))
}

describe('a filter', () => {
  test('packs every coordinate', () => {
    expect(
      pack({
        entity: [{ prefix: 'user:' }, { exact: 'a*' }, { prefix: 'b' }],
        fact: 'created',
        scope: { exact: 'x' },
        clock: { from: new Date(1), to: Uint8Array.of(2), before: Uint8Array.of(3) },
        tags: { any: ['a'], all: ['b', 'c'] },
        payload: { total: 3, by: { name: ['ada', null] } },
        metadata: { half: '\ud800', ['__proto__']: true },
      }),
    ).toEqual([
      {
        entity: [
          [0, 'user:*'],
          [1, 'a*'],
          [0, 'b*'],
        ],
        fact: ['created'],
        scope: [[1, 'x']],
        clock: { from: '00000000000f4240', to: '02', before: '03' },
        any: ['a'],
        all: ['b', 'c'],
        payload: { total: 3, by: { name: ['ada', null] } },
        metadata: JSON.parse('{ "half": "\\ud800", "__proto__": true }'),
      },
    ])
  })

  test('without coordinates is everything, an empty list nothing', () => {
    expect(pack({})).toEqual([{}])
    expect(pack([])).toEqual([{ fact: [] }])
    expect(pack({ fact: [] })).toEqual([{ fact: [] }])
    expect(pack([{ fact: 'a' }, {}])).toEqual([{ fact: ['a'] }, {}])
  })

  test('is a copy', () => {
    const bytes = Uint8Array.of(1)
    const fact = ['a']
    const payload = { by: { name: ['ada'] } }
    const [filter] = checkFilters({ fact, clock: { from: bytes }, payload }, 'filter')
    bytes[0] = 9
    fact.push('b')
    payload.by.name.push('bob')
    const copy = {
      fact: ['a'],
      clock: { from: Uint8Array.of(1) },
      payload: { by: { name: ['ada'] } },
    }
    expect(filter).toEqual(copy)
    expect(Object.isFrozen(filter)).toBe(true)
    expect(Object.isFrozen(filter?.payload?.by)).toBe(true)
  })

  test('with an explicit undefined is refused, because it would match everything', () => {
    for (const key of FILTER_KEYS) {
      refusedArgument(() => pack({ [key]: undefined }), `filter.${key}`)
      refusedArgument(() => pack([{}, { [key]: undefined }]), `filter[1].${key}`)
    }
    refusedArgument(() => pack({ clock: { from: undefined } }), 'filter.clock.from')
    refusedArgument(() => pack({ tags: { all: undefined } }), 'filter.tags.all')
    refusedArgument(() => pack({ entity: ['a', undefined] }), 'filter.entity[1]')
    refusedArgument(() => pack({ entity: { exact: undefined } }), 'filter.entity.exact')
    const entity = { exact: 'a', prefix: undefined }
    refusedArgument(() => pack({ entity }), 'filter.entity.prefix')
  })

  test('of a wrong form is refused', () => {
    for (const filter of [null, 'x', 5, () => {}]) refusedArgument(() => pack(filter), 'filter')
    expect(refusedArgument(() => pack({ entitiy: 'a' }), 'filter.entitiy')).toMatchObject({
      suggestion: 'entity',
    })
    refusedArgument(() => pack({ entity: 5 }), 'filter.entity')
    refusedArgument(() => pack({ entity: {} }), 'filter.entity')
    refusedArgument(() => pack({ entity: { exact: 'a', prefix: 'b' } }), 'filter.entity')
    refusedArgument(() => pack({ entity: { exat: 'a' } }), 'filter.entity.exat')
    refusedArgument(() => pack({ fact: { exact: 'a' } }), 'filter.fact')
    refusedArgument(() => pack({ fact: ['\ud800'] }), 'filter.fact[0]')
    for (const clock of [new Date(), Uint8Array.of(1)]) {
      refusedArgument(() => pack({ clock }), 'filter.clock')
    }
    for (const none of [new Map(), Promise.resolve({})]) refusedArgument(() => pack(none), 'filter')
    refusedArgument(() => pack({ tags: ['a'] }), 'filter.tags')
    refusedArgument(() => pack({ tags: { all: 'a' } }), 'filter.tags.all')
    refusedArgument(() => pack({ tags: { none: ['a'] } }), 'filter.tags.none')
    refusedArgument(() => pack([[]]), 'filter[0]')
  })

  test('on payloads or metadata needs members, with values that JSON can hold', () => {
    for (const payload of [{}, [], 'x', 3, null, new Date(), new Map(), [{ a: 1 }]]) {
      refusedArgument(() => pack({ payload }), 'filter.payload')
    }
    refusedArgument(() => pack({ metadata: { by: {} } }), 'filter.metadata.by')
    for (const a of [undefined, Number.NaN, Symbol(), new Date(), Uint8Array.of(1), () => {}]) {
      refusedArgument(() => pack({ payload: { a } }), 'filter.payload.a')
    }
    refusedArgument(() => pack({ payload: { a: [1, [2]] } }), 'filter.payload.a[1]')
    const endless: Record<string, unknown> = {}
    endless.a = endless
    expect(
      refusedArgument(() => pack({ payload: endless }), `filter.payload${'.a'.repeat(100)}`),
    ).toMatchObject({ message: expect.stringMatching(/more than 100 levels/) })
  })
})
