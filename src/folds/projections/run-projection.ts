// The writer's handler for the call that lasts as long as a projection runs.

import type { Call } from '../../core/calls/writer.js'
import type { WriterContext } from '../../core/context.js'
import { aborted } from '../../core/loop/abort.js'
import type { ProjectionDescription, ProjectionReply, ProjectionRequest } from '../calls.js'
import { projectionRegistry } from './registry.js'
import { RunningProjection } from './running-projection.js'

/** Keeps a projection registered until its call is aborted. An abort reason that is a string describes its failure. */
export async function runProjection(
  context: WriterContext,
  described: ProjectionDescription,
  call: Call<ProjectionRequest, ProjectionReply>,
): Promise<void> {
  const unregister = projectionRegistry(context).add(new RunningProjection(described, call))
  await aborted(call.signal)
  const reason: unknown = call.signal?.reason
  unregister(typeof reason === 'string' ? reason : undefined)
}
