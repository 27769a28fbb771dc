export type { NativePin, NativeProblem, NativeRange } from './addon.js'
