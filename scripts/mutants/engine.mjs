// Bugs of the engine, which its own tests have to find.

const core = (module, test) =>
  module === 'lib'
    ? { crate: 'tetralog-core', target: 'lib', test }
    : { crate: 'tetralog-core', target: 'engine', test: `${module}::${test}` }

export const engineMutants = [
  {
    name: 'events are published before the sync',
    ...core('writer::groups', 'what_comes_while_a_group_is_synced_shares_the_next_sync'),
    edits: [
      [
        'writer/release.rs',
        `            if delivery.needs_sync(&self.shared) {
                self.durable`,
        `            self.publish(reached.clone());
            if delivery.needs_sync(&self.shared) {
                self.durable`,
      ],
    ],
  },
  {
    name: 'a stream ends where a compaction has removed the event before',
    ...core(
      'sparse_streams',
      'a_stream_goes_on_before_a_segment_whose_first_events_of_it_were_removed',
    ),
    edits: [['query/stream.rs', 'None if entry.continues() => {}', '']],
  },
  {
    name: 'rot is cut',
    ...core('damage::detection', 'every_flipped_byte_of_the_active_segment_is_noticed'),
    edits: [
      [
        'recovery/active.rs',
        `if scanned.end < proven.offset || proven.unreadable {
        visible`,
        `if length == 0 {
        visible`,
      ],
    ],
  },
  {
    name: 'the end of a segment that is not the last is cut',
    ...core('damage::crashes', 'the_end_of_a_segment_that_is_not_the_last_is_never_cut'),
    edits: [
      ['recovery/active.rs', 'if is_last && !shared.is_damaged()', 'if !shared.is_damaged()'],
    ],
  },
  {
    name: 'a cut tail is not zeroed',
    ...core('damage::crashes', 'what_was_cut_never_comes_back'),
    edits: [
      [
        'recovery/torn.rs',
        'active.file()?.write_past_cache(&vec![0; torn], end).at(&active.path)?;',
        '',
      ],
      [
        'recovery/torn.rs',
        'active.file()?.write_past_cache(&zeros, end).at(&active.path)\n',
        'let _ = zeros;\n    Ok(())\n',
      ],
    ],
  },
  {
    name: 'the CRCs of records and frames are not checked',
    ...core('damage::detection', 'every_flipped_byte_of_the_active_segment_is_noticed'),
    edits: [
      [
        'format/frame.rs',
        'if !checksum.matches_crc(offset + at as u64, record) {',
        'if record.is_empty() {',
      ],
      ['format/frame.rs', 'if crc.finalize() != u32_at(bytes, end) {', 'if end == 0 {'],
    ],
  },
  {
    name: 'a scan does not check the records after the first of a frame',
    ...core(
      'scanning',
      'a_damaged_record_in_the_middle_of_a_frame_ends_a_scan_in_front_of_it_and_it_can_go_on_after_it',
    ),
    edits: [
      [
        'query/scan.rs',
        'record::count_checked(rest, &segment.checksum, *offset, most - packed)',
        '1',
      ],
    ],
  },
  {
    name: 'a scan passes a frame with a damaged name',
    ...core('scanning', 'a_damaged_name_harms_only_the_events_that_have_it'),
    edits: [
      [
        'query/checked_frames.rs',
        'segment.check_definitions(start).is_err()',
        'segment.check_definitions(start).is_err() && start == 0',
      ],
    ],
  },
  {
    name: 'the CRC leaves the offset out',
    ...core('fixtures', 'a_store_of_format_1_is_read_as_it_was_written'),
    edits: [
      [
        'format/checksum.rs',
        'hasher.update(&offset.to_le_bytes());',
        'let _ = (&mut hasher, offset);',
      ],
    ],
  },
  {
    name: 'an expected version is not compared',
    ...core('writer::groups', 'expected_versions_serialize_concurrent_callers'),
    edits: [
      [
        'writer/validate.rs',
        'if head.satisfies(expected, added)\n',
        'if head.satisfies(expected, added) || added == 0\n',
      ],
    ],
  },
  {
    name: 'the writer does not know the ids that it made',
    ...core('identity', 'an_id_that_the_store_made_is_known_whatever_became_of_the_machines_clock'),
    edits: [
      [
        'writer/validate.rs',
        '*found = written.find_made_id(event.entity, &id)?;',
        'let _ = (found, id);',
      ],
    ],
  },
  {
    name: 'an index forgets an event',
    ...core('model', 'a_store_in_memory_answers_like_the_model'),
    edits: [
      [
        'index/tail.rs',
        '        let fact = push(&mut self.facts, keys.fact, known.fact, local);',
        '        let fact = push(&mut self.facts, keys.fact, known.fact, if local == 3 { 2 } else { local });',
      ],
    ],
  },
  {
    name: 'links are not verified',
    ...core('damage::detection', 'an_event_that_was_exchanged_does_not_verify'),
    edits: [
      [
        'query/verify/event.rs',
        'link(&previous, &digest) == *record.link {',
        'link(&previous, &digest) != crate::chain::GENESIS {',
      ],
    ],
  },
  {
    name: 'the mark of a clean close is not taken back',
    ...core('opening', 'the_first_append_takes_the_clean_mark_back_before_it_writes'),
    edits: [['writer/sequencer.rs', 'release.get().remove_clean_mark()?;', '']],
  },
  {
    name: 'HEAD of a snapshot is believed',
    ...core(
      'restored',
      'a_snapshot_that_lacks_what_was_not_synced_opens_whole_within_the_same_boot',
    ),
    edits: [
      [
        'format/published.rs',
        'self.in_place == Some(true) && self.still_mounted != Some(false)',
        'true',
      ],
      ['format/published.rs', ' && self.in_place != Some(false)', ''],
    ],
  },
  {
    name: 'a torn header of a spare is taken for that of a segment',
    ...core('damage::crashes', 'a_torn_header_of_a_segment_without_frames_is_no_damage'),
    edits: [
      [
        'recovery/listed.rs',
        `                if opened.spare.is_none() {
                    damaged(reason);`,
        `                opened.spare = None;
                if opened.spare.is_none() {
                    damaged(reason);`,
      ],
    ],
  },
  {
    name: 'what the device cannot read is taken for torn',
    ...core('unreadable', 'an_unreadable_tail_is_never_taken_for_torn'),
    edits: [['recovery/active.rs', 'proven.unreadable = beyond.met_unreadable();', '']],
  },
  {
    name: 'a spare whose sync failed is used',
    ...core('writer::failing_disk', 'a_spare_that_could_not_be_synced_is_never_used'),
    edits: [['maintenance/thread.rs', '                file.sync()\n', 'file.sync().or(Ok(()))\n']],
  },
  {
    name: 'a repair leaves its readers in the dark',
    ...core('repair', 'a_reader_is_told_that_the_store_was_repaired'),
    edits: [['format/published.rs', 'replaced: true, ..self.published }', '..self.published }']],
  },
  {
    name: 'a reader publishes what the writer has not',
    ...core(
      'writer::groups',
      'a_reader_beside_the_writer_sees_nothing_that_is_not_acknowledged_yet',
    ),
    edits: [
      [
        'tailer.rs',
        'let limit = if live { published.offset } else { self.end.segment().file_length()? };',
        'let limit = self.end.segment().file_length()?;',
      ],
      [
        'tailer.rs',
        'if let Some(reason) = scanned.stop {',
        'if let Some(reason) = scanned.stop.filter(|_| !live) {',
      ],
    ],
  },
  {
    name: 'a reader that opens shows what is not published',
    ...core(
      'writer::groups',
      'a_reader_beside_the_writer_sees_nothing_that_is_not_acknowledged_yet',
    ),
    edits: [
      [
        'recovery/active.rs',
        'Some(published) if shared.options.read_only => published.offset.min(length),',
        'Some(published) if shared.options.read_only => published.offset.max(length),',
      ],
    ],
  },
  {
    name: 'verification does not compare the hash of a seal',
    ...core('damage::detection', 'a_frame_of_a_sealed_segment_that_was_exchanged_does_not_verify'),
    edits: [
      [
        'query/verify/log.rs',
        'if at.intact && Seal::decode(frame) != Some(ours) {',
        'if at.intact && Seal::decode(frame).map(|seal| seal.frames) != Some(ours.frames) {',
      ],
    ],
  },
  {
    name: 'a repair is not verified before it is made',
    ...core(
      'repair',
      'where_bytes_are_gone_only_their_events_are_lost_and_the_old_file_is_kept_aside',
    ),
    edits: [
      [
        'repair/plan.rs',
        `            }
            damage = self.correct(progress)?;`,
        `            }
            return Ok(());`,
      ],
    ],
  },
  {
    name: 'a dry run of a repair writes',
    ...core('repair', 'a_flipped_byte_is_put_right_wherever_it_is'),
    edits: [['store/repair.rs', 'let kept = if dry_run {', 'let kept = if false {']],
  },
  {
    name: 'a repair keeps no copy of what it changes',
    ...core(
      'repair',
      'where_bytes_are_gone_only_their_events_are_lost_and_the_old_file_is_kept_aside',
    ),
    edits: [['repair/apply.rs', 'self.copy(path, &aside)?;', 'let _ = path;']],
  },
  {
    name: 'a repair leaves HEAD, which says that the log is longer',
    ...core(
      'repair',
      'where_bytes_are_gone_only_their_events_are_lost_and_the_old_file_is_kept_aside',
    ),
    edits: [
      [
        'repair/cut.rs',
        '        self.changes.insert(self.directory.join(published::NAME), Change::Remove);\n',
        '',
      ],
    ],
  },
  {
    name: 'the first of several members with the same key counts',
    ...core('lib', 'json::matching::tests::the_last_of_several_members_with_a_key_counts'),
    edits: [
      [
        'json/matching.rs',
        '*matches = wanted.matches_next(scanner)?;',
        '*matches |= wanted.matches_next(scanner)?;',
      ],
    ],
  },
  {
    name: 'an append that is made once forgets the open group',
    ...core('idempotency', 'appends_with_one_idempotency_key_in_one_group_are_stored_once'),
    edits: [['writer/validate.rs', 'if self.may_be_in_group(ANY_ENTITY, id) {', 'if false {']],
  },
  {
    name: 'an index of version 0.1 is trusted with derived ids',
    ...core('fixtures', 'a_derived_id_is_found_whichever_version_wrote_the_indexes'),
    edits: [['index/file.rs', 'if entity == ANY_ENTITY && !self.finds_derived()? {', 'if false {']],
  },
  {
    name: 'a lost value counts as one that was never set',
    ...core('state', 'the_loss_of_the_state_log_is_noticed_until_each_name_is_set_again'),
    edits: [['state/mod.rs', '=> Err(Error::StateLost { name: name.to_owned() })', '=> Ok(None)']],
  },
  {
    name: 'the state log is replaced before the new one has the values',
    ...core('state', 'the_state_log_stays_small_and_readers_follow_its_replacement'),
    edits: [
      [
        'state/replacement.rs',
        'made.store.append(&copies, &AppendOptions::default())?;',
        'let _ = copies;',
      ],
    ],
  },
  {
    name: 'nobody is woken by the scope of an event',
    ...core('following', 'a_follower_is_woken_if_and_only_if_it_wants_the_event'),
    edits: [['log/awaited.rs', 'add(&self.scopes, event.scope);', '']],
  },
  {
    name: 'an opening does not look for deletions',
    ...core('deleting', 'deletions_outlast_restarts_kills_full_segments_and_lost_indexes'),
    edits: [['recovery/mod.rs', '    load_tombstones(shared)?;\n', '']],
  },
  {
    name: 'an append is judged by events that are hidden',
    ...core('deleting', 'a_decision_that_depends_on_a_deleted_newest_event_fails'),
    edits: [['writer/sequencer.rs', '        self.heads.clear();\n', '']],
  },
  {
    name: 'an undone deletion shows what another one hides',
    ...core('deleting', 'an_undone_deletion_shows_only_what_no_other_one_covers'),
    edits: [['deletion/mod.rs', 'positions.remove(&other.positions);', '']],
  },
  {
    name: 'filters find what was redacted',
    ...core(
      'deleting',
      'redacted_events_stay_without_payload_and_metadata_or_some_members_of_them',
    ),
    edits: [['query/hit.rs', '|_, record, _| {', '|_, _, _| {\nlet record = &found.parse()?;']],
  },
  {
    name: 'a backup writes to a file of the backup before',
    ...core('backup', 'a_backup_that_is_killed_leaves_the_one_before_or_the_new_one'),
    edits: [
      ['backup/mod.rs', 'if is_listed { (one, other) } else { (other, one) }', '(other, one)'],
    ],
  },
  {
    name: 'a damaged store takes the place of a whole backup',
    ...core('backup', 'a_damaged_store_is_not_backed_up'),
    edits: [['backup/mod.rs', 'if shared.is_damaged()', 'if false']],
  },
  {
    name: 'a compaction leaves redacted content in the files',
    ...core('compacting', 'redacted_content_leaves_the_files_and_its_event_stays'),
    edits: [
      [
        'compact/rewrite.rs',
        'let left = match &rest {',
        'let left = match &rest.as_ref().filter(|_| false) {',
      ],
    ],
  },
  {
    name: 'a compaction leaves the old file of a segment',
    ...core('compacting', 'nothing_of_a_deleted_entity_is_left_in_any_file'),
    edits: [
      [
        'compact/exchange.rs',
        '        remove_files(store, source.index.segment());\n',
        'let _ = source;',
      ],
    ],
  },
  {
    name: 'a retention rule hides the newest event in a snapshot',
    ...core(
      'retention',
      'behind_a_snapshot_only_events_that_it_contains_are_hidden_and_the_newest_stays',
    ),
    edits: [
      [
        'deletion/expiry.rs',
        '*position < self.end_contained(entity)?',
        '*position <= self.end_contained(entity)?',
      ],
    ],
  },
  {
    name: 'a forged last frame is cut as torn',
    ...core('protected::attacks', 'a_forged_last_frame_is_no_torn_tail'),
    edits: [
      [
        'recovery/active.rs',
        'if scanned.stop == Some(TAMPERED) {',
        'if scanned.stop == Some(TAMPERED) && limit == 0 {',
      ],
    ],
  },
  {
    name: 'an index is built around a forged event',
    ...core(
      'protected::attacks',
      'latest_does_not_fall_back_when_the_index_of_a_forged_event_is_built_again',
    ),
    edits: [
      ['maintenance/rebuild.rs', 'if shared.fails_closed() && !damage.is_empty() {', 'if false {'],
    ],
  },
  {
    name: 'a protected log may lack a segment',
    ...core('protected::attacks', 'a_segment_with_nothing_but_a_deletion_cannot_be_dropped'),
    edits: [
      [
        'recovery/mod.rs',
        'if shared.integrity().is_some() && !shared.is_damaged() {',
        'if false {',
      ],
    ],
  },
  {
    name: 'what was derived from legacy segments counts later',
    ...core('protected::protecting', 'what_was_derived_from_legacy_segments_does_not_count_later'),
    edits: [['integrity.rs', 'const FROM_LEGACY: u8 = 2;', 'const FROM_LEGACY: u8 = 0;']],
  },
  {
    name: 'the MACs of index blocks are not checked',
    ...core('protected::attacks', 'a_forged_index_is_built_again'),
    edits: [
      [
        'index/blocks.rs',
        'let holds = if let Some((mac, start)) = &self.mac {',
        'let holds = if let (Some((mac, start)), false) = (&self.mac, true) {',
      ],
    ],
  },
]
