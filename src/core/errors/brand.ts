// 'tetralog/proof' runs in browsers and uses this file, so it imports nothing.

/** Marks the package's errors for `instanceof`, because each entry has its own class. */
export const ERROR_BRAND = Symbol.for('tetralog.error')
