// Recognises an array of events that is wrapped in an object, as web services return them, so that the error can say
// so.
import { isRecord } from '../../base/describe.js'
import { stringifyJson } from '../../base/platform.js'
import { InputError } from './json-text.js'

const LEVELS = 4
const NAME = /^[a-z_]\w*$/i

/** Returns an error that names the member with the array, or undefined if the object contains none. */
export function listWithin(object: object): InputError | undefined {
  let level: [path: string, object: object][] = [['', object]]
  for (let depth = 0; depth < LEVELS; depth++) {
    const next: typeof level = []
    for (const [path, parent] of level) {
      for (const [name, value] of Object.entries(parent)) {
        const own = `${path}.${NAME.test(name) ? name : stringifyJson(name)}`
        if (Array.isArray(value) && (value.length === 0 || isRecord(value[0]))) {
          return new InputError(
            `this is not an event, but an object whose member ${own} has a list of them: pass that list, as jq '${own}' writes it`,
          )
        }
        if (isRecord(value)) next.push([own, value])
      }
    }
    level = next
  }
  return undefined
}
