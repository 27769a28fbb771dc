// Gives one account of what is wrong with a store. problems.ts collects it for `problems()`, and checks.ts periodically.
//
// What must stay true: an empty list means that everything was checked, and that nothing is wrong. See
// docs/internals/problems.md.

import { bucketBackup } from '../bucket/store/interface.js'
import { clusterNode } from '../cluster/interface/node.js'
import { messageOf } from '../core/errors/describe.js'
import { thisProcess } from '../core/health/conditions.js'
import type { Part } from '../core/part.js'
import { handle } from '../core/part.js'
import { retentionRules } from '../deletion/retention/retention.js'
import { overdueCopies } from '../personal/erasure/awaited-copies.js'
import { CHECK_DAMAGE, WRITER_PROBLEMS } from './calls.js'
import { checkDamage, unknown, writerReport } from './of-writer.js'

export const PROBLEMS: Part = {
  handlers: [
    handle(WRITER_PROBLEMS, async (context, request) => {
      if (request?.loggedIn === thisProcess()) context.session.health.conditions.leaveLogToStore()
      const report = await writerReport(context, clusterNode(context)?.problems())
      const held = await retentionRules(context)
        .problems()
        .catch((error: unknown) => [
          unknown('retention', `The retention rules could not be checked. ${messageOf(error)}`),
        ])
      // A record that cannot be read is reported as damage.
      const overdue = await overdueCopies(context).catch(() => [])
      return {
        ...report,
        problems: [...report.problems, ...held, ...overdue],
        bucket: bucketBackup(context)?.stats(),
      }
    }),
    handle(CHECK_DAMAGE, checkDamage),
  ],
}
