// An import derives the id of an event from its content, and stores keep that id. So the ids below, which release 0.4.0
// has produced, must never change.
import { expect, test } from 'vitest'
import { memoryStore } from '../helpers/stores.js'

const VALUES = {
  numbers: '[0,-0,1.0,1.50,1e2,1E+21,1e-7,123456789012345,-1234567890123456,true,false,null]',
  'long numbers': '[9007199254740993,0.1234567890123456789,1e400,1.0000000000000000000]',
  strings: String.raw`["", "é😀", "\u00e9\ud83d\ude00", "\ud800", "\/\b\u000a\u007f\"\\", "]},:"]`,
  names: String.raw`{"b":1, "10":2, "9":[{}], "\u0061":{"é":[],"z":0,"😀":1,"\uffff":2}, "b":3, "__proto__":4, "4294967295":5, "4294967294":6, "-1":7, "":8}`,
  'white space': '{ "b" :\t[ 1 ,\r\n { } ] ,\n"a" : "x  y" }',
}

/** With so many values, a payload is not parsed, and its id is derived from its text. */
const MANY = `[${Array(100_001).fill(1_234_567_890)}]`

/** Returns a small and a large event, each without and with a time. */
const fileWith = (value: string): string =>
  [value, `{"value":${value},"many":${MANY}}`]
    .flatMap((payload) =>
      ['', '"clock":"2026-01-01T00:00:00Z",'].map(
        (clock) =>
          `{"entity":"e","fact":"f",${clock}"payload":${payload},"metadata":{"m":${value}}}`,
      ),
    )
    .join('\n')

const IDS = {
  numbers: [
    '3c922d3a-e1d6-588f-b778-73a182e1150c',
    '62eb8452-ae3a-54d3-898e-ea150ee00b40',
    'b36b7913-dcf0-5d2d-a4e2-95f8fe6a4477',
    '8d0496ac-dbcd-5565-84a8-edcfc72c58f7',
  ],
  'long numbers': [
    '5ec7d2f7-7d56-5d9e-ae5a-3960d7b586ee',
    'ab78f6df-bfb3-5f6c-ad15-21d8dafedc7e',
    '2d5e2424-c18a-5b85-9480-192676eaaaf5',
    '133b8078-c430-59b8-8c52-c9814ace4d51',
  ],
  strings: [
    '4393ff67-0848-5ce3-9184-6519519ec2a5',
    '736acf5d-8975-5cbc-ac6e-fb5db9f57cf4',
    'b67aba22-41c0-5e05-b27c-ebd6f0424ef3',
    'd412e226-18e1-5b6f-9bf9-82642b522df3',
  ],
  names: [
    '732763f7-d29e-5988-b9dd-b53417fcd869',
    '23c5fa30-9ea5-5172-99ee-14826ccc4dea',
    '8f735c1f-c69e-5e7f-83f0-7d8b0d2365b1',
    '43fbb200-80d3-5292-8361-61b04a7c041f',
  ],
  'white space': [
    'd90072a1-4870-51eb-9518-7306ce7b1aeb',
    'fc671af9-a40c-5653-96c9-82376f5d8b2a',
    '6dba1559-71ec-5039-88d0-6274f6b34609',
    '1e395a72-e091-50fb-a998-a85ac45f762a',
  ],
}

test.each(Object.keys(VALUES) as (keyof typeof VALUES)[])(
  'events with these %s keep their ids',
  async (name) => {
    const store = await memoryStore()
    await store.import([fileWith(VALUES[name])])
    expect((await store.all().toArray()).map(({ id }) => id)).toEqual(IDS[name])
  },
)
