// The types of 'tetralog/testing' for a CommonJS module. index.d.cts explains why.
import type * as entry from './dist/src/testing/index.js' with { 'resolution-mode': 'import' }

export type * from './dist/src/testing/index.js' with { 'resolution-mode': 'import' }
export declare const given: typeof entry.given
