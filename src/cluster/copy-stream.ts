// The format in which a node sends its files to a clone: lines of JSON, with each file's bytes after the line that
// names it.

/**
 * One line of the stream. The server sends `preparing` every second until its copy is ready, and then `files`. Each
 * file follows as `file`, its bytes and `sha256`. If the server cannot make the copy, it sends `error` instead.
 */
export type CopyLine =
  | { readonly preparing: { readonly bytes: number; readonly share: number } }
  | { readonly files: number; readonly total: number }
  | { readonly file: string; readonly bytes: number }
  | { readonly sha256: string }
  | { readonly error: string }

export const COPY_TYPE = 'application/vnd.tetralog.copy'

/**
 * The top-level names that are copied. Everything else in the directory belongs to one node or process. `MANIFEST` is
 * what makes a directory a store.
 */
export const COPIED = ['segments', 'state', 'HEAD', 'MANIFEST'] as const

/** Returns whether a slash-separated path may be part of a copy. Such a path cannot escape the target directory. */
export function isCopied(path: string): boolean {
  const names = path.split('/')
  return (
    COPIED.some((name) => name === names[0]) &&
    names.every((name) => /^\w[\w.-]*$/.test(name) && name !== 'LOCK')
  )
}
