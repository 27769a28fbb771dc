// The types of 'tetralog/sql' for a CommonJS module. index.d.cts explains why.
import type * as entry from './dist/src/sql/index.js' with { 'resolution-mode': 'import' }

export type * from './dist/src/sql/index.js' with { 'resolution-mode': 'import' }
export declare const projectInto: typeof entry.projectInto
