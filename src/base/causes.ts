/** A getter can make a chain of causes endless. */
const MAX_CAUSES = 8

/** Returns an error, its `cause`, the cause of that, and so on, for as long as they are objects. */
export function causesOf(thrown: unknown): object[] {
  const found: object[] = []
  try {
    let one = thrown
    while (typeof one === 'object' && one !== null && !found.includes(one)) {
      if (found.push(one) === MAX_CAUSES) break
      one = (one as Error).cause
    }
  } catch {
    // A getter has thrown.
  }
  return found
}
