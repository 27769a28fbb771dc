// Lets the small files that the engine does not write borrow from a store's reserve, as the engine's own do. The
// engine refills the reserve before the log grows.

import { constants } from 'node:fs'
import { open } from 'node:fs/promises'
import { join } from 'node:path'

const LOAN_BYTES = 64 * 1024

/** Runs `write`, and runs it again with borrowed space if the disk is full. */
export async function withReserve(directory: string, write: () => Promise<void>): Promise<void> {
  try {
    await write()
  } catch (error) {
    const isFull = /^E(NOSPC|DQUOT)$/.test(`${(error as NodeJS.ErrnoException).code}`)
    if (!isFull || !(await borrow(directory).catch(() => false))) throw error
    await write()
  }
}

async function borrow(directory: string): Promise<boolean> {
  const file = await open(join(directory, 'RESERVE'), constants.O_RDWR | constants.O_NOFOLLOW)
  try {
    const { size, nlink } = await file.stat()
    // A file with another name belongs to another store too.
    if (size < LOAN_BYTES || nlink > 1) return false
    await file.truncate(size - LOAN_BYTES)
    return true
  } finally {
    await file.close()
  }
}
