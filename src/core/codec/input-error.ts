// The error for text that comes from outside, such as a line of an import or the body of a request.
import { MAX_DEPTH } from './json-members.js'

/** An error in the text of an event. */
export class InputError extends Error {
  /** Its offset, or the name of the invalid member. */
  readonly at: number | string

  constructor(message: string, at: number | string = 0) {
    super(message)
    this.at = at
  }
}

export function tooDeep(offset: number): InputError {
  return new InputError(`a value is nested more than ${MAX_DEPTH} levels deep`, offset)
}
