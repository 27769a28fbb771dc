// Streams a node's files to a clone: lines of JSON, and after each line that names a file, its bytes.

/** A line. `preparing` comes every second while the server makes its copy, and `error` instead of the rest. */
export type CopyLine =
  | { readonly preparing: { readonly bytes: number; readonly share: number } }
  | { readonly files: number; readonly total: number }
  | { readonly file: string; readonly bytes: number }
  | { readonly sha256: string }
  | { readonly error: string }

export const COPY_TYPE = 'application/vnd.tetralog.copy'

/** The names at the top of a copy. What else a directory has belongs to one node or one process. `MANIFEST` makes it a store. */
export const COPIED = ['segments', 'state', 'HEAD', 'MANIFEST'] as const

/** Whether a path with slashes is that of a file of a copy, and so stays within its directory. */
export function isCopied(path: string): boolean {
  const names = path.split('/')
  return (
    COPIED.some((name) => name === names[0]) &&
    names.every((name) => /^\w[\w.-]*$/.test(name) && name !== 'LOCK')
  )
}
