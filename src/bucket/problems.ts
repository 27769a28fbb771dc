// How the bucket's thread reports the problems that the upload status does not show.

import type { Problem } from '../types/index.js'

export const PROBLEM_CAUSES = ['clock', 'lease', 'prefix'] as const
export type ProblemCause = (typeof PROBLEM_CAUSES)[number]

/** Raises the problem that has a cause, or ends it if it is undefined. */
export type SetProblem = (cause: ProblemCause, problem: Problem | undefined) => void

export const bucketProblem = (message: string): Problem => ({ code: 'BUCKET_FAILING', message })
