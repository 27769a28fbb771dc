/** The base of classes with private fields, which a proxy would hide from their methods. */
export class Unproxied {
  /** Keeps Vue from wrapping the object, as its `markRaw()` does. */
  get __v_skip(): true {
    return true
  }
}
