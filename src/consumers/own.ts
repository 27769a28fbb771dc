// The consumers that were started through one open store.

import { perStore } from '../core/context.js'

/** By name, whether running or on standby. Workers are those with `distribute`. */
export const ownConsumers = perStore(() => new Map<string, 'handler' | 'worker'>())
