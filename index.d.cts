// The types for a CommonJS module that requires the package. TypeScript 5.7, and newer ones with the module setting
// "node16" or "node18", refuse such a module the types of an ES module.
import type * as tetralog from './dist/index.js' with { 'resolution-mode': 'import' }

export type * from './dist/index.js' with { 'resolution-mode': 'import' }
export declare const clock: typeof tetralog.clock
export declare const generateKey: typeof tetralog.generateKey
export declare const generateSigner: typeof tetralog.generateSigner
export declare const manualTime: typeof tetralog.manualTime
export declare const PermanentError: typeof tetralog.PermanentError
export type PermanentError = tetralog.PermanentError
export declare const RetryLater: typeof tetralog.RetryLater
export type RetryLater = tetralog.RetryLater
export declare const Store: typeof tetralog.Store
// biome-ignore lint/suspicious/noExplicitAny: the default of the class
export type Store<Events extends tetralog.EventType = any> = tetralog.Store<Events>
export declare const TetralogError: typeof tetralog.TetralogError
export type TetralogError<C extends tetralog.ErrorCode = tetralog.ErrorCode> =
  tetralog.TetralogError<C>
export declare const uuidFrom: typeof tetralog.uuidFrom
export declare const uuidV7: typeof tetralog.uuidV7
export declare const verifyLinks: typeof tetralog.verifyLinks
