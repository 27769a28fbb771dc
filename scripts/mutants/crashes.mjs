// Bugs that lose or corrupt data after a crash, which the power-cut simulator must find. Each names the test in
// crates/stress/tests/simulated that must fail. An edit is a file below crates/core/src, a text that occurs there exactly
// once, and its replacement.

const cut = (test) => ({ test: `power_cut::${test}` })
const settling = (test) => ({ test: `settling::${test}` })

export const mutants = [
  {
    name: 'a sync is skipped',
    ...cut('synced_appends_survive_every_power_cut'),
    edits: [['log/durable.rs', 'written.segment.sync()', 'Ok::<(), crate::error::Error>(())']],
  },
  {
    name: 'appends are acknowledged before the sync',
    ...cut('synced_appends_survive_every_power_cut'),
    edits: [
      [
        'writer/release.rs',
        `            if delivery.needs_sync(&self.shared) {
                self.durable.reach(&reached)?;
            }
`,
        '',
      ],
      [
        'writer/release.rs',
        `                self.publish(reached);
                delivery.release(&self.queue);`,
        `                let sync = delivery.needs_sync(&self.shared);
                self.publish(reached.clone());
                delivery.release(&self.queue);
                if sync {
                    let _ = self.durable.reach(&reached);
                }`,
      ],
    ],
  },
  {
    name: 'a refusal is released early',
    ...cut('synced_appends_survive_every_power_cut'),
    edits: [
      [
        'writer/sequencer.rs',
        'for (_, append) in &submission.appends {',
        'for (sequence, append) in &submission.appends {',
      ],
      [
        'writer/sequencer.rs',
        '            delivery.push_outcome(outcome);',
        `            if outcome.is_err() {
                submission.sink.deliver(vec![(*sequence, outcome.clone())]);
            }
            delivery.push_outcome(outcome);`,
      ],
    ],
  },
  {
    name: 'a segment that was written again is not synced',
    ...cut(
      'readers_see_the_same_after_a_power_cut_during_a_compaction_and_the_next_one_completes_it',
    ),
    edits: [
      [
        'compact/output.rs',
        `        self.write()?;
        self.file.sync().at(&self.path)`,
        '        self.write()',
      ],
    ],
  },
  {
    name: 'recovery only syncs',
    ...settling('bytes_that_the_kernel_failed_to_write_are_written_again'),
    edits: [
      ['recovery/torn.rs', 'active.file()?.write_past_cache(piece, at).at(&active.path)?;', ''],
    ],
  },
  {
    name: 'recovery publishes what it has not settled',
    ...settling('events_of_a_killed_process_are_durable_once_they_are_shown_again'),
    edits: [
      [
        'recovery/active.rs',
        'settle(active, proven.durable, scanned.end, shared.is_damaged())?;',
        '',
      ],
    ],
  },
  {
    name: 'recovery leaves names as they are',
    ...settling('file_names_made_by_a_killed_process_are_durable_once_they_are_used'),
    edits: [['recovery/active.rs', 'settle_names(shared)?;', '']],
  },
  {
    name: 'recovery does not settle beside damage',
    ...settling('the_active_segment_is_settled_even_if_an_earlier_one_is_damaged'),
    edits: [
      [
        'recovery/active.rs',
        'if !shared.options.read_only && !recovery.clean {',
        'if !shared.options.read_only && !recovery.clean && !shared.is_damaged() {',
      ],
    ],
  },
  {
    name: 'a position is used twice',
    ...cut('synced_appends_survive_every_power_cut'),
    edits: [
      [
        'writer/sequencer.rs',
        'self.group.start(end.offset(), end.next_position(),',
        'self.group.start(end.offset(), end.next_position().saturating_sub(1),',
      ],
    ],
  },
  {
    name: 'the directory of segments is not synced',
    ...cut('synced_appends_survive_power_cuts_while_segments_are_sealed_and_begun'),
    edits: [
      [
        'maintenance/thread.rs',
        'let listed = fs.sync_dir(&directory).at(&directory);',
        'let listed = Ok::<(), crate::error::Error>(drop(directory));',
      ],
    ],
  },
  {
    name: 'the manifest is renamed without a sync of its directory',
    ...cut('synced_appends_survive_power_cuts_while_segments_are_sealed_and_begun'),
    edits: [['fs/mod.rs', 'Some(parent) => fs.sync_dir(parent),', 'Some(_) => Ok(()),']],
  },
  {
    name: 'the seal is not synced before the next segment begins',
    ...cut('synced_appends_survive_power_cuts_while_segments_are_sealed_and_begun'),
    edits: [
      [
        'writer/rotate.rs',
        `        self.durable.sync()?;
        // Nothing fits after a seal.`,
        '',
      ],
    ],
  },
  {
    name: 'a failed sync is forgotten',
    ...cut('appends_acknowledged_after_a_failed_sync_survive_power_cuts'),
    edits: [
      [
        'log/durable.rs',
        `            self.shared.poison(&error.to_string());
            return Err(self.shared.poisoned().unwrap_or(error));`,
        '            return Err(error);',
      ],
      [
        'writer/release.rs',
        `                self.shared.poison(&error.to_string());
                self.store_published(false);`,
        '                self.store_published(false);',
      ],
    ],
  },
  {
    name: 'recovery writes runs of what it has not settled',
    ...settling('no_run_outlasts_a_frame_that_it_covers'),
    edits: [['recovery/active.rs', 'tail.extent().end <= durable', 'durable > 0']],
  },
  {
    name: 'HEAD of another boot is believed',
    ...cut('events_reported_as_synced_survive_every_power_cut'),
    edits: [['format/published.rs', 'self.boot_id == boot && ', '']],
  },
  {
    name: 'a frame says that more was synced than was',
    ...cut('events_reported_as_synced_survive_every_power_cut'),
    edits: [
      [
        'writer/appender.rs',
        'group.finish(&segment.checksum, self.durable.synced_upto(segment));',
        'group.finish(&segment.checksum, self.end.offset());',
      ],
    ],
  },
  {
    name: 'what is cut off is not kept aside',
    ...settling('torn_bytes_that_were_set_aside_survive_a_power_cut'),
    edits: [['recovery/torn.rs', 'crate::fs::replace(&*shared.fs, &path, &bytes).at(&path)?;', '']],
  },
  {
    name: 'a value is stored before the events that it is made from',
    ...cut('values_survive_power_cuts_while_the_state_log_is_made_and_replaced'),
    edits: [
      ['state/setting.rs', 'self.store.sync_below(needed.max().unwrap_or(0))?', 'drop(needed)'],
    ],
  },
  {
    name: 'values go into a state log whose name may be lost',
    ...cut('values_survive_power_cuts_while_the_state_log_is_made_and_replaced'),
    edits: [['state/mod.rs', 'open.settle(self.store)?;', '']],
  },
]
