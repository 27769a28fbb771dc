// The types of 'tetralog/proof' for a CommonJS module. index.d.cts says why it needs its own.
import type * as entry from './dist/src/proof/index.js' with { 'resolution-mode': 'import' }

export type ProvedEvent = entry.ProvedEvent
export type VerifiedEvent = entry.VerifiedEvent
export type VerifiedHead = entry.VerifiedHead
export declare const verifyConsistency: typeof entry.verifyConsistency
export declare const verifyEvent: typeof entry.verifyEvent
export declare const verifyHead: typeof entry.verifyHead
