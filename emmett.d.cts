// The types of 'tetralog/emmett' for a CommonJS module. index.d.cts explains why.
import type * as entry from './dist/src/emmett/index.js' with { 'resolution-mode': 'import' }

export type * from './dist/src/emmett/index.js' with { 'resolution-mode': 'import' }
export declare const emmettStore: typeof entry.emmettStore
