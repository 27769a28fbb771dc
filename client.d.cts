// The types of 'tetralog/client' for a CommonJS module. index.d.cts explains why.
import type * as entry from './dist/src/client/index.js' with { 'resolution-mode': 'import' }

export type * from './dist/src/client/index.js' with { 'resolution-mode': 'import' }
export declare const connect: typeof entry.connect
export declare const TetralogError: typeof entry.TetralogError
export type TetralogError<C extends entry.ErrorCode = entry.ErrorCode> = entry.TetralogError<C>
