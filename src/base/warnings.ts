import { emitWarning } from './platform.js'

/** Emits a warning of the process. docs/troubleshooting.md lists the codes. */
export function warn(code: `TETRALOG_${string}`, message: string, detail?: string): void {
  emitWarning(message, { type: 'TetralogWarning', code, ...(detail !== undefined && { detail }) })
}
