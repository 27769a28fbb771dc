// Rules that older versions have applied: the log has only their names.
import { expect, test } from 'vitest'
import type { NewValue } from '../../../src/core/calls/writer.js'
import { encodeRecord } from '../../../src/core/state/records.js'
import type { StateLog } from '../../../src/core/state/state-log.js'
import type { CheckedRule } from '../../../src/folds/snapshots/rule-records.js'
import { RuleRecords } from '../../../src/folds/snapshots/rule-records.js'

const rule = (match: object[], more = {}) =>
  ({ name: 'old', match, maxCount: 1, ...more }) as unknown as CheckedRule

/** Records of a store in which an older version has saved a rule and applied it. */
function recordsWith(saved: object) {
  const values = new Map([['old', encodeRecord(saved)]])
  const list = async function* () {
    yield [...values].map(([name, value]) => ({ name, value }))
  }
  const state = {
    get: async (_: string, name: string) => values.get(name),
    list,
    listAll: list,
  }
  const effect = {
    async commit(changed: readonly NewValue[]) {
      for (const { name, value } of changed) {
        if (value === undefined) values.delete(name)
        else values.set(name, value)
      }
    },
  }
  const records = new RuleRecords(state as unknown as StateLog, (name) => name === 'old')
  return Object.assign(records, { effect })
}

test('what a rule took stays known when it is changed and removed', async () => {
  const measured = rule([{ fact: ['measured'] }])
  const records = recordsWith({ ...measured, isOnly: true })
  const changes = [
    async () => {},
    () => records.set(rule([{}]), records.effect),
    () => records.delete('old', records.effect),
    () => records.set(rule([{ fact: ['other'] }]), records.effect),
  ]
  for (const change of changes) {
    await change()
    expect(await records.unrelatedTo({})).toEqual([])
    expect(await records.unrelatedTo({ facts: ['moved'] })).toEqual(['old'])
    expect(await records.unrelatedTo({ facts: ['measured'] })).toEqual([])
  }
  for await (const listed of records.list()) expect(listed).toEqual([rule([{ fact: ['other'] }])])
  expect(await records.delete('old', records.effect)).toBe(true)
  expect(await records.delete('old', records.effect)).toBe(false)
})

test('a rule is related to every state if it took whole histories, or nobody knows', async () => {
  for (const saved of [{ ...rule([{}]), isOnly: true }, rule([{ fact: ['measured'] }])]) {
    expect(await recordsWith(saved).unrelatedTo({ facts: ['moved'] })).toEqual([])
  }
})
