// Serialises the handlers that read a value of the state log, and then replace it.

import { perStore } from '../context.js'
import { Locks } from '../loop/locks.js'

export const valueLocks = perStore(() => new Locks())
