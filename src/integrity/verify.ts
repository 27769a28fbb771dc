// Verifies a store in steps, so that it can report progress and be aborted.

import type { NativeVerify } from '../core/addon/binding.js'
import type { ProgressOptions } from '../core/addon/progress.js'
import { closed, fromNative, toDamage } from '../core/errors/errors.js'
import { rejectTraced } from '../core/errors/rejection.js'
import { offAbort, onAbort } from '../core/loop/abort.js'
import { parseJson } from '../core/loop/platform.js'
import type {} from '../core/read/options.js'
import type { Session } from '../core/read/session.js'
import { entityName } from '../core/validate/entity-name.js'
import { optionalSignal, readFields } from '../core/validate/options.js'
import { progressListener } from '../core/validate/progress.js'
import type { HeadText } from '../proof/signed-formats.js'
import type { OpenProgress, VerifyOptions, VerifyReport } from '../types/index.js'
import { trustedHead } from './options.js'

type Step = OpenProgress & ({ readonly done: false } | { done: true; report: VerifyReport })

export async function verify(
  session: Session,
  { entity, signal, onProgress, skipsCold }: CheckedVerifyOptions & { readonly skipsCold?: true },
): Promise<VerifyReport> {
  const native = begin(session, entity, skipsCold)
  try {
    for (;;) {
      if (signal?.aborted) throw signal.reason
      const step = await nextStep(session, native, signal)
      onProgress?.({ events: step.events, bytes: step.bytes, share: step.share })
      if (step.done) {
        const { ok, events, entities, authenticated, damage, lost } = step.report
        return {
          ok,
          events,
          entities,
          ...(authenticated !== undefined && { authenticated }),
          damage: Object.freeze(damage.map(toDamage)),
          ...(lost !== undefined && lost.events > 0 && { lost }),
        }
      }
    }
  } finally {
    native.end()
  }
}

function begin(session: Session, entity: string | undefined, skipsCold?: true): NativeVerify {
  try {
    return session.native.verify(entity ?? null, skipsCold)
  } catch (error) {
    throw fromNative(error)
  }
}

/** Runs one step. It rejects immediately if the signal is aborted or the store closes. */
function nextStep(
  session: Session,
  native: NativeVerify,
  signal: AbortSignal | undefined,
): Promise<Step> {
  if (session.closed) return Promise.reject(closed())
  return new Promise((resolve) => {
    let hasEnded = false
    const waiting = {
      // The engine may still fail the step after the caller was rejected.
      fail(error: unknown): void {
        if (hasEnded) return
        end()
        rejectTraced(resolve, error)
      },
    }
    const abort = (): void => waiting.fail(signal?.reason)
    const end = (): void => {
      hasEnded = true
      session.done(waiting)
      offAbort(signal, abort)
    }
    session.wait(waiting)
    onAbort(signal, abort)
    native.step().then(
      (text) => {
        end()
        resolve(parseJson(text) as Step)
      },
      (error: unknown) => waiting.fail(fromNative(error)),
    )
  })
}

export interface CheckedVerifyOptions extends Pick<ProgressOptions, 'signal' | 'onProgress'> {
  readonly entity: string | undefined
  readonly since: HeadText | undefined
}

export function verifyOptions(options: VerifyOptions | undefined): CheckedVerifyOptions {
  const given = readFields(options ?? {}, 'options', ['entity', 'since', 'signal', 'onProgress'])
  return {
    entity:
      given.entity === undefined ? undefined : entityName(given.entity, 'verify', 'options.entity'),
    since: trustedHead(given.since, 'options.since'),
    signal: optionalSignal(given.signal),
    onProgress: progressListener(given.onProgress),
  }
}
