// All rows, in the order in which they run.
import type { Row } from '../row.js'
import { clientRows } from './clients.js'
import { httpRows } from './http.js'
import { jobRows } from './jobs.js'
import { maintenanceRows } from './maintenance.js'
import { nodeRows } from './nodes.js'
import { personalRows } from './personal.js'
import { projectionRows } from './projections.js'
import { queryRows } from './queries.js'
import { ruleRows } from './rules.js'
import { schemaRows } from './schemas.js'
import { sizeRows } from './sizes.js'
import { startRows } from './starts.js'
import { subscriptionRows } from './subscriptions.js'
import { tableRows } from './tables.js'

/** The rows of a group share their processes. */
const GROUPS = {
  features: [personalRows, schemaRows, queryRows, ruleRows, sizeRows],
  projections: [tableRows, projectionRows, subscriptionRows],
  nodes: [nodeRows],
  maintenance: [maintenanceRows, startRows],
  jobs: [jobRows],
  network: [httpRows, clientRows],
}

export const allRows = (): (Row & { readonly group: string })[] =>
  Object.entries(GROUPS).flatMap(([group, makers]) =>
    makers.flatMap((make) => make()).map((row) => ({ ...row, group })),
  )
