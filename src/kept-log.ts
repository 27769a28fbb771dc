// The methods that keep, move and forget events. They check their arguments, and leave the work to the folders beside it.

import { strictMethods } from './base/validate/arity.js'
import { directoryOf, fileOrStream } from './base/validate/directory.js'
import {
  backupOptions,
  exportOptions,
  importOptions,
  importSource,
} from './features/transfer/options.js'
import { EventLog, partsOf } from './event-log.js'
import { compactStore } from './features/deletion/compact.js'
import { deleteEvents, redactEvents, undeleteEvents } from './features/deletion/delete.js'
import { deletionReading } from './features/deletion/deletions.js'
import { retentionOf } from './features/deletion/retention.js'
import { backUp } from './features/transfer/backup.js'
import { exportEvents } from './features/transfer/export.js'
import { importEvents } from './features/transfer/import.js'
import type {
  Backup,
  BackupOptions,
  Compacted,
  CompactOptions,
  Deleted,
  DeleteOptions,
  Deletion,
  EntityOrMatch,
  EventType,
  ExportOptions,
  ImportSource,
  Own,
  Reading,
  RedactOptions,
  Retention,
  TransferOptions,
  Transferred,
} from './types/index.js'

/** The log of a store, with what keeps its events, moves them and forgets them. */
export class KeptLog<Events extends EventType> extends EventLog<Events> {
  #retention: Retention | undefined

  /**
   * Copies the store to a directory while it is in use. The copy has the events of one moment, and opens as a store. A
   * later backup to the same directory copies only what is new. Until it is done, the directory has the backup before.
   *
   * @param target The directory of the backup.
   * @param options A signal that stops it, and a listener for the progress.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.open('./data')
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * const { position } = await store.backup('./backup')
   * console.log(position) // 0
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_FORMAT if the directory has anything but an older state of this store; ERR_CORRUPT if
   * the store is damaged; ERR_LOCKED, ERR_IO, ERR_DISK_FULL, ERR_INVALID_ARGUMENT.
   */
  async backup(target: string | URL, options?: BackupOptions): Promise<Backup> {
    const open = partsOf(this, 'backup')
    return await backUp(open, directoryOf(target, 'target'), backupOptions(options))
  }

  /**
   * Writes events to a file or stream, in the order of the log, up to the newest event when it begins. A file is replaced
   * when the export is whole. A stream is ended.
   *
   * @param target A path, a `file:` URL or a stream.
   * @param options Which events, and the format.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed' })
   * console.log(await store.export('./events.ndjson')) // { events: 1, skipped: 0 }
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_IO, ERR_DISK_FULL, ERR_CORRUPT, ERR_CLOSED, ERR_INVALID_ARGUMENT.
   */
  async export(
    target: string | URL | NodeJS.WritableStream,
    options?: ExportOptions<Own<Events>>,
  ): Promise<Transferred> {
    const open = partsOf(this, 'export')
    return await exportEvents(open, fileOrStream(target), exportOptions(options))
  }

  /**
   * Appends the events of a file, of a stream of its text, or of a list, a cursor or another store. Those that are stored
   * already are skipped, so an import that was interrupted goes on when it is run again.
   *
   * @param source A path, a `file:` URL, a stream, or events themselves.
   * @param options The format, a signal that stops it, and a listener for the progress.
   *
   * @example
   * ```ts
   * import { Readable } from 'node:stream'
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * const lines = '{"entity":"order:1","fact":"placed"}\n{"entity":"order:1","fact":"paid"}\n'
   * console.log(await store.import(Readable.from(lines))) // { events: 2, skipped: 0 }
   * console.log(await store.import(Readable.from(lines))) // { events: 0, skipped: 2 }
   * console.log(await store.import([{ entity: 'order:2', fact: 'placed' }])) // { events: 1, skipped: 0 }
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_IMPORT with the place of a mistake, and the errors of {@link KeptLog.append}.
   */
  async import(source: ImportSource<Own<Events>>, options?: TransferOptions): Promise<Transferred> {
    const open = partsOf(this, 'import')
    return await importEvents(open, importSource(source), importOptions(options))
  }

  /**
   * Hides the events of an entity, or those that match, from every read, in one synced commit. The name of an entity is
   * taken literally. The events stay in the files until the store is compacted. {@link KeptLog.undelete} brings them back.
   *
   * Versions and positions are never given again: the next event of an entity that was deleted at version 5 gets 6.
   *
   * @param entityOrMatch The name of an entity, a filter, several of which one must match, or a query.
   * @param options `dryRun` only counts, `archive` exports the events before, `append` stores others in the same
   * commit.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'customer:1', fact: 'registered' })
   * const { events } = await store.delete('customer:1')
   * console.log(events, await store.exists('customer:1')) // 1 false
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_WRONG_EXPECTED_VERSION, ERR_POSITION_AHEAD, ERR_INVALID_ARGUMENT, also for a filter that
   * matches everything; ERR_READ_ONLY, ERR_DISK_FULL, ERR_POISONED, ERR_CLOSED.
   */
  async delete(entityOrMatch: EntityOrMatch<Events>, options?: DeleteOptions): Promise<Deleted> {
    return await deleteEvents(partsOf(this, 'delete'), entityOrMatch, options)
  }

  /**
   * Removes payload and metadata of events, or members of these, for every reader. The events stay, with everything else.
   *
   * @param entityOrMatch The name of an entity, a filter, several of which one must match, or a query.
   * @param options `members` are removed, or all if there are none.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.memory()
   * await store.append({ entity: 'order:1', fact: 'placed', payload: { cents: 300, name: 'Ada' } })
   * await store.redact('order:1', { members: ['name'] })
   * console.log((await store.latest('order:1'))?.payload) // { cents: 300 }
   * await store.close()
   * ```
   * @throws {TetralogError} What {@link KeptLog.delete} throws.
   */
  async redact(entityOrMatch: EntityOrMatch<Events>, options?: RedactOptions): Promise<Deleted> {
    return await redactEvents(partsOf(this, 'redact'), entityOrMatch, options)
  }

  /**
   * Takes a deletion or redaction back. Events that another deletion covers stay hidden.
   *
   * @param id That of the deletion, as `delete()` and `deletions()` give it.
   * @throws {TetralogError} ERR_INVALID_ARGUMENT if no deletion has this id, or it was taken back.
   */
  async undelete(id: string): Promise<Deleted> {
    return await undeleteEvents(partsOf(this, 'undelete'), id)
  }

  /** Lists the deletions and redactions that are in force, newest first. */
  deletions(): Reading<Deletion> {
    return deletionReading(partsOf(this, 'deletions').session)
  }

  /** Rules that hide events by their age or number, for good. */
  get retention(): Retention<Events> {
    this.#retention ??= strictMethods(retentionOf(partsOf(this, 'retention')))
    return this.#retention
  }

  /**
   * Removes from the files what was deleted or redacted, and everything else that no reader sees: outdated snapshots and
   * values, and, if the store ever hid an event or a part of one, the copies that recovery and repair have kept. What is
   * removed cannot be restored. Reads and appends go on meanwhile.
   *
   * @param options `dryRun` only tells how much would be removed.
   *
   * @example
   * ```ts
   * import { Store } from 'tetralog'
   *
   * const store = await Store.open('./data')
   * await store.append({ entity: 'customer:1', fact: 'registered', payload: { name: 'Ada' } })
   * await store.delete('customer:1')
   * await store.compact()
   * await store.close()
   * ```
   * @throws {TetralogError} ERR_READ_ONLY, also if the store is damaged; ERR_DISK_FULL, ERR_IO, ERR_CLOSED,
   * ERR_INVALID_ARGUMENT.
   */
  async compact(options?: CompactOptions): Promise<Compacted> {
    return await compactStore(partsOf(this, 'compact'), options)
  }
}
