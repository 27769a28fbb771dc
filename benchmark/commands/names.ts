// The names of measurements and contenders, by which the report sorts the results into tables and rows.

/** The name of a measurement begins with its subject. */
export const subjects = {
  orders: 'orders',
  hot: 'one hot entity',
  cold: 'cold entities',
  turns: 'two clients that take turns',
  coupons: 'coupons',
  byHand: 'execute()',
  loneCalls: 'a lone call',
} as const

/** These ways to use a store have rows of their own, whereas only the best of its setups has one. */
export const variants = {
  guided: 'as the guides teach',
  cache: 'with a cache',
  transaction: 'with whole commands in one transaction',
} as const

/** Puts a variant between the name of a store and its setup. */
export function variantName(contender: string, variant: string): string {
  return contender.replace(/,|$/, ` ${variant}$&`)
}

export function measurementName(subject: string, way: string, callers: number): string {
  return `${subject}, ${way}, ${callers} ${callers === 1 ? 'caller' : 'callers'}`
}

/** The name of another store is followed by its setup, after a comma. */
export function productOf(contender: string): string {
  return contender.split(',')[0] ?? contender
}
