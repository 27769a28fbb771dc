import { expect, test } from 'vitest'
import { bucketError, invalidArgument } from '../../../src/core/errors/errors.js'
import { impersonalSummary } from '../../../src/personal/read/impersonal.js'

class MailError extends Error {}
const withFields = (fields: object) => Object.assign(new Error('Ada'), fields)
const name = 'Ada'
const cycle = new Error('Ada')
cycle.cause = cycle
const amended = bucketError('refused', 'It refuses.')
amended.message += ' For Ada.'

test.each<[string, unknown, string]>([
  ['a class', new MailError('Ada'), 'MailError.'],
  ['a status', withFields({ response: { status: 503 } }), 'Error (HTTP status 503).'],
  [
    'a status of AWS',
    withFields({ $metadata: { httpStatusCode: 503 } }),
    'Error (HTTP status 503).',
  ],
  ['a number that is no status', withFields({ status: 1815, code: 503 }), 'Error.'],
  [
    'a cause',
    new TypeError('Ada', { cause: withFields({ code: 'ECONNRESET' }) }),
    'TypeError, caused by Error (ECONNRESET).',
  ],
  ['an SQLSTATE', withFields({ code: '23505' }), 'Error (SQLSTATE 23505).'],
  ['a postcode', withFields({ code: '10115' }), 'Error.'],
  ['a surname', withFields({ code: 'EVANS' }), 'Error.'],
  ['a code made from a name', withFields({ code: 'ERR_ADA' }), 'Error.'],
  ['a name', withFields({ name: 'AdaError' }), 'Error.'],
  ['an own constructor', withFields({ constructor: { name } }), 'Error.'],
  ['a class named by data', new { [name]: class extends MailError {} }[name](), 'MailError.'],
  [
    'a renamed class',
    new (Object.defineProperty(class Refusal extends Error {}, 'name', { value: name }))(),
    'Refusal.',
  ],
  ['text', 'Ada', 'A value that is not an error.'],
  ['a cycle', cycle, 'Error.'],
  [
    'a plain message',
    bucketError('refused', 'It refuses.'),
    'TetralogError (ERR_BUCKET): It refuses.',
  ],
  ['a message that was added to', amended, 'TetralogError (ERR_BUCKET): It refuses.'],
  ["a code that imitates the store's", withFields({ code: 'ERR_BUCKET' }), 'Error (ERR_BUCKET).'],
  [
    'a message with data',
    invalidArgument('a', "is 'Ada'"),
    'TetralogError (ERR_INVALID_ARGUMENT).',
  ],
])('the summary of %s has nothing personal', (_, error, summary) => {
  expect(impersonalSummary(error)).toBe(summary)
})
