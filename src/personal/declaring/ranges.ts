// Sets of positions, as lists of ranges.

/** The positions after the first number, up to and including the second. */
export type PositionRange = readonly [after: number, asOf: number]

/** Returns sorted ranges that neither overlap nor touch. */
export function union(ranges: readonly PositionRange[]): PositionRange[] {
  const merged: [number, number][] = []
  for (const [after, asOf] of ranges.toSorted(([one], [other]) => one - other)) {
    const last = merged.at(-1)
    if (last !== undefined && after <= last[1]) last[1] = Math.max(last[1], asOf)
    else if (after < asOf) merged.push([after, asOf])
  }
  return merged
}

/** Returns the positions up to `head` that are in none of the ranges. */
export function gapsBetween(ranges: readonly PositionRange[], head: number): PositionRange[] {
  const merged = union([...ranges, [head, Number.POSITIVE_INFINITY]])
  return union(merged.map(([after], nth) => [merged[nth - 1]?.[1] ?? -1, after]))
}

export const longest = (ranges: readonly PositionRange[], count: number): PositionRange[] =>
  union(ranges.toSorted((one, other) => other[1] - other[0] - (one[1] - one[0])).slice(0, count))

export const overlap = (
  ones: readonly PositionRange[],
  others: readonly PositionRange[],
): boolean => ones.some((one) => others.some((other) => one[0] < other[1] && other[0] < one[1]))

/** Returns the positions that are in both lists. */
export const common = (
  ones: readonly PositionRange[],
  others: readonly PositionRange[],
): PositionRange[] =>
  union(
    union(ones).flatMap((one) =>
      others.map(
        (other): PositionRange => [Math.max(one[0], other[0]), Math.min(one[1], other[1])],
      ),
    ),
  )
