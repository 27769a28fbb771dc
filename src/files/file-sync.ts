// Syncs open files by their descriptors. Under Yarn's Plug'n'Play, `sync()` and `datasync()` of a file handle throw.
import { fdatasync, fsync } from 'node:fs'
import type { FileHandle } from 'node:fs/promises'
import { promisify } from 'node:util'

/** Makes the contents and the metadata of a file durable. */
export const syncFile = (file: FileHandle): Promise<void> => promisify(fsync)(file.fd)

/** Makes the contents of a file durable, and only the metadata that is needed to read them. */
export const syncData = (file: FileHandle): Promise<void> => promisify(fdatasync)(file.fd)
