// An envelope is cut out of its JSON without parsing that. The result must be what a parser finds, however the JSON is written.
import { expect, test } from 'vitest'
import { splitJson, subjectOfJson } from '../../../src/personal/codec/envelope.js'

const envelopeOf = (subject: string): Buffer =>
  Buffer.concat([Buffer.of(1, subject.length), Buffer.from(subject), Buffer.alloc(300, 0xff)])
const [ADA, EVE] = ['ada', 'eve'].map((one) => envelopeOf(one).toString('base64'))
const LONG = 'x'.repeat(255)

test.each([
  ['last', `{"plan":"free","$encrypted":"${ADA}"}`, 'ada'],
  ['alone', `{"$encrypted":"${ADA}"}`, 'ada'],
  ['first', `{"$encrypted":"${ADA}","plan":"free"}`, 'ada'],
  ['with spaces', `{ "plan": 1, "$encrypted": "${ADA}" }`, 'ada'],
  ['with escapes', `{"$encrypted":"${ADA?.replaceAll('/', '\\u002f')}"}`, 'ada'],
  ['given twice', `{"$encrypted":"${EVE}","$encrypted":"${ADA}"}`, 'ada'],
  ['given twice in two spellings', `{"\\u0024encrypted":"${EVE}","$encrypted":"${ADA}"}`, 'ada'],
  ['after a nested one', `{"a":{"$encrypted":"${EVE}"},"$encrypted":"${ADA}"}`, 'ada'],
  ['only nested', `{"a":{"b":1,"$encrypted":"${EVE}"}}`, undefined],
  ['in a longer name', `{"a\\"$encrypted":"${EVE}"}`, undefined],
  ['of the longest subject', `{"$encrypted":"${envelopeOf(LONG).toString('base64')}"}`, LONG],
  ['that is too short', '{"$encrypted":"AQNhZGE="}', undefined],
  ['that was removed', '{"plan":"free"}', undefined],
])('an envelope %s', (_, json, subject) => {
  const { $encrypted, ...clear } = JSON.parse(json)
  expect(splitJson(json)).toEqual({
    clear,
    envelope: $encrypted && Buffer.from($encrypted, 'base64'),
  })
  expect(subjectOfJson(json)).toBe(subject)
})
