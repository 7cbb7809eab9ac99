//! Mutants in the storage engine.

use super::Mutant;

const COMMIT: &str = "storage/seglog/src/log/commit.rs";
const JOURNAL: &str = "storage/seglog/src/log/journal.rs";
const MAKING: &str = "storage/seglog/src/log/journal/making.rs";
const CHECKPOINT: &str = "storage/seglog/src/log/checkpoint.rs";
const CONTROL: &str = "storage/seglog/src/log/control.rs";
const RECOVER: &str = "storage/seglog/src/log/recover.rs";
const TAIL: &str = "storage/seglog/src/log/recover/tail.rs";
const FLUSH: &str = "storage/seglog/src/log/flush.rs";
const IN_PLACE: &str = "storage/seglog/src/log/in_place.rs";
const QUEUE: &str = "storage/seglog/src/log/queue.rs";
const REPLACE: &str = "storage/seglog/src/log/replace.rs";

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "no-journal-sync",
        file: JOURNAL,
        find: "ring.file.sync_data().map_err(fatal)?;",
        replace: "",
        caught_by: &["S1", "S2", "S3"],
        why: "acknowledging from the page cache, as several brokers do by default, loses data in a power cut",
    },
    Mutant {
        name: "ack-after-a-failed-sync",
        file: JOURNAL,
        find: "ring.file.sync_data().map_err(fatal)?;",
        replace: "let _ = ring.file.sync_data();",
        caught_by: &["S1", "S2", "S4"],
        why: "the result of fsync is often ignored",
    },
    Mutant {
        name: "failed-sync-tried-again",
        file: JOURNAL,
        find: "ring.file.sync_data().map_err(fatal)?;",
        replace: "ring.file.sync_data().or_else(|_| ring.file.sync_data()).map_err(fatal)?;",
        caught_by: &["S1", "S2", "S4"],
        why: "a failed sync leaves its pages clean, so a second one succeeds: PostgreSQL, 2018",
    },
    Mutant {
        name: "ack-before-sync",
        file: JOURNAL,
        find: "if let Err(error) = write_group(&*ring.file, &self.head, items, self.position, bytes) { \
               self.torn = true; \
               return Err(Failure::of_write(\"cannot write the journal\", &error)); } \
               ring.file.sync_data().map_err(fatal)?;",
        replace: "ring.file.sync_data().map_err(fatal)?; \
                  write_group(&*ring.file, &self.head, items, self.position, bytes).map_err(fatal)?;",
        caught_by: &["S1", "S2", "S3"],
        why: "pipelining mistakes the sync of one group for that of the next",
    },
    Mutant {
        name: "readable-before-sync",
        file: COMMIT,
        find: "journal.write(&items)",
        replace: "{ for item in &items { if let Change::Append(stored) = &item.change { \
                  item.partition.state.lock().end = stored.header.next(); } } \
                  journal.write(&items) }",
        caught_by: &["S2", "S3"],
        why: "a reader acts on a record that the next power cut removes",
    },
    Mutant {
        name: "run-not-synced",
        file: IN_PLACE,
        find: "self.disk.sync_files(&files, SYNCS_AT_ONCE);",
        replace: "std::io::Result::Ok(());",
        caught_by: &["S1", "S2", "S3"],
        why: "the journal's sync seems to cover the whole group",
    },
    Mutant {
        name: "failed-run-sync-falls-back",
        file: IN_PLACE,
        find: "Failure::fatal(\"cannot sync a segment\", error)",
        replace: "{ let _ = error; Failure::Full }",
        caught_by: &["S1", "S2", "S3", "S4"],
        why: "the journal can still take the run",
    },
    Mutant {
        name: "run-in-an-unlisted-segment",
        file: IN_PLACE,
        find: "segment.is_checkpointed();",
        replace: "true;",
        caught_by: &["S1", "S2", "S3"],
        why: "the segment exists, although no checkpoint lists it",
    },
    Mutant {
        name: "runs-truncated-at-recovery",
        file: RECOVER,
        find: "tail.apply_extents(&mut table)?;",
        replace: "",
        caught_by: &["S1", "S2", "S3"],
        why: "all other data beyond the checkpoint is in the journal",
    },
    Mutant {
        name: "old-extent-applied-again",
        file: TAIL,
        find: "row.flushed < segment.extent.end",
        replace: "row.flushed != segment.extent.end",
        caught_by: &["S1", "S2", "S3"],
        why: "a checkpoint seems to be older than all groups after it",
    },
    Mutant {
        name: "journal-name-not-synced",
        file: MAKING,
        find: "disk.sync_dir(JOURNAL_DIR).map_err(fatal)?;",
        replace: "",
        caught_by: &["S1", "S2", "S3", "S6"],
        why: "a synced file is lost in a crash unless its directory entry is durable",
    },
    Mutant {
        name: "segment-names-not-synced",
        file: CHECKPOINT,
        find: ".try_for_each(|dir| self.disk.sync_dir(dir))",
        replace: ".try_for_each(|_| Ok(()))",
        caught_by: &["S2", "S3"],
        why: "the same bug one directory down, visible only after the journal was recycled",
    },
    Mutant {
        name: "checkpoint-before-segment-sync",
        file: CHECKPOINT,
        find: "self.disk.sync_files(files, at_once)?;",
        replace: "",
        caught_by: &["S2", "S3"],
        why: "a checkpoint covers data that is only in the page cache",
    },
    Mutant {
        name: "checkpoint-name-not-synced",
        file: CHECKPOINT,
        find: "log.disk.sync_dir(\"\").map_err(fatal)",
        replace: "Ok(())",
        caught_by: &["S2", "S3"],
        why: "after a rename without a directory sync, the old checkpoint returns with its journal overwritten",
    },
    Mutant {
        name: "journal-recycled-too-early",
        file: COMMIT,
        find: "journal.make_room(needed, self.covered(), use_reserved)",
        replace: "journal.make_room(needed, self.flushing.lock().sequence + 1, use_reserved)",
        caught_by: &["S2", "S3"],
        why: "flushed data is not synced yet, so the only durable copy is overwritten",
    },
    Mutant {
        name: "journal-file-made-again",
        file: JOURNAL,
        find: "Some(last.map_or(0, |last| last + 1))",
        replace: "Some(last.unwrap_or(0))",
        caught_by: &["S1", "S2", "S3"],
        why: "a preallocated file gets the name of one that is in use",
    },
    Mutant {
        name: "sent-taken-for-synced",
        file: FLUSH,
        find: "file.begin_sending(unsent);",
        replace: "file.begin_sending(unsent); flushing.dirty.remove(&(partition.id, segment.base));",
        caught_by: &["S2", "S3"],
        why: "writeback was started, but never awaited",
    },
    Mutant {
        name: "half-a-round-covered",
        file: FLUSH,
        find: "flushing.interrupted = Some(round);",
        replace: "flushing.sequence = round.sequence; flushing.interrupted = Some(round);",
        caught_by: &["S2", "S3"],
        why: "a group looks flushed when only some of its partitions are",
    },
    Mutant {
        name: "damage-cut-as-a-torn-tail",
        file: TAIL,
        find: "if let Some(later) = search.later(place, tail.next_sequence).map_err(failed)? {",
        replace: "if let Some(later) = search.later(place, tail.next_sequence).map_err(failed)?\
                  .filter(|_| false) {",
        caught_by: &["S3"],
        why: "truncating at the first bad checksum loses acknowledged records: FAST 2018",
    },
    Mutant {
        name: "group-sequence-not-checked",
        file: TAIL,
        find: "&& group.head.sequence == sequence",
        replace: "",
        caught_by: &["S2", "S3"],
        why: "a recycled file still holds valid groups from its previous use",
    },
    Mutant {
        name: "torn-number-used-again",
        file: RECOVER,
        find: "tail.next_sequence + 1",
        replace: "tail.next_sequence",
        caught_by: &["S2", "S3"],
        why: "a torn group stays on disk, and is later mistaken for the valid one",
    },
    Mutant {
        name: "torn-frames-taken",
        file: TAIL,
        find: "tail.drop_torn(disk)?;",
        replace: "",
        caught_by: &["S2", "S3"],
        why: "a valid header does not prove a complete write, because sectors land in any order",
    },
    Mutant {
        name: "replay-not-saved",
        file: RECOVER,
        find: "self.save(CheckpointMode::Always);",
        replace: "self.covered.store(tail.next_sequence + 1, Ordering::Release);",
        caught_by: &["S2", "S3"],
        why: "recovery relies on data that it only read, and the journal is then overwritten",
    },
    Mutant {
        name: "served-from-the-page-cache",
        file: RECOVER,
        find: "match tail.rewrite_last_group(&*self.disk) { \
               Err(StoreError::Full) => { self.release_reserve()",
        replace: "match Ok::<(), StoreError>(()) { \
                  Err(StoreError::Full) => { self.release_reserve()",
        caught_by: &["S2", "S3"],
        why: "after a failed sync, reads return data that the disk does not hold",
    },
    Mutant {
        name: "written-before-the-first-checkpoint",
        file: CONTROL,
        find: "Err(AppendError::Full) if self.has_begun() => {}",
        replace: "Err(AppendError::Full) => {}",
        caught_by: &["S2", "S3"],
        why: "the group number that a boot skips looks like a lost group until a checkpoint covers it",
    },
    Mutant {
        name: "checkpoint-covers-too-much",
        file: CHECKPOINT,
        find: "let next_sequence = flushing.sequence + 1;",
        replace: "let next_sequence = flushing.sequence + 2;",
        caught_by: &["S2", "S3"],
        why: "off by one between the last group that a checkpoint covers and the next",
    },
    Mutant {
        name: "start-forgotten-at-recovery",
        file: RECOVER,
        find: "EntryChange::Start(offset) => Change::Start(offset),",
        replace: "EntryChange::Start(_) => return Ok(None),",
        caught_by: &["S2"],
        why: "deleted records reappear",
    },
    Mutant {
        name: "drop-forgotten-at-recovery",
        file: RECOVER,
        find: "EntryChange::Drop => Change::Drop,",
        replace: "EntryChange::Drop => return Ok(None),",
        caught_by: &["S2", "S3"],
        why: "a deleted topic reappears",
    },
    Mutant {
        name: "failed-segment-sync-tried-again",
        file: CHECKPOINT,
        find: "return self.fail(format!(\"cannot sync the segments: {error}\"));",
        replace: "let _ = error; return Progress::Blocked;",
        caught_by: &["S2", "S3", "S4"],
        why: "the next checkpoint covers data that the failed sync discarded",
    },
    Mutant {
        name: "failed-segment-write-passed-over",
        file: FLUSH,
        find: "self.fail(reason)",
        replace: "{ let _ = reason; Progress::Blocked }",
        caught_by: &["S4"],
        why: "a failing disk gets more writes",
    },
    Mutant {
        name: "compacted-segment-not-synced",
        file: REPLACE,
        find: "let synced = file.sync_data();",
        replace: "let synced: std::io::Result<()> = Ok(());",
        caught_by: &["S2", "S3"],
        why: "the records were durable only in a file that the next checkpoint removes",
    },
    Mutant {
        name: "compacted-segment-name-not-synced",
        file: REPLACE,
        find: "flushing.names.insert(directory(partition.id));",
        replace: "",
        caught_by: &["S2", "S3"],
        why: "the directory was synced when the segment was created, but this is a new file",
    },
    Mutant {
        name: "index-rebuilt-one-batch-off",
        file: "storage/seglog/src/log/segment/lookup.rs",
        find: "index.note(&header, found_at);",
        replace: "index.note(&header, found_at + header.stored_bytes());",
        caught_by: &["S2", "S3", "S7"],
        why: "an index that is never verified hides its corruption",
    },
    Mutant {
        name: "served-without-checksum",
        file: "base/wire/src/batch.rs",
        find: "if computed != fields.crc {",
        replace: "if computed != fields.crc && false {",
        caught_by: &["S2", "S3"],
        why: "checksums are verified on write, but not on read",
    },
    Mutant {
        name: "refusal-lets-a-later-one-through",
        file: QUEUE,
        find: "self.items.drain(..).partition(out);",
        replace: "self.items.drain(..self.items.len().min(1)).partition(out);",
        caught_by: &["S2", "S5"],
        why: "the caller has already rolled its offset back",
    },
    Mutant {
        name: "full-disk-for-ever",
        file: QUEUE,
        find: "if self.refusal == Some(AppendError::Full) && self.stops == stops {",
        replace: "if false {",
        caught_by: &["S10"],
        why: "free space returns, but is never checked again",
    },
    Mutant {
        name: "full-disk-stops-the-journal",
        file: COMMIT,
        find: "Err(Failure::Full) => self.commit_with_reserve(journal, items),",
        replace: "Err(Failure::Full) => self.fail_group(journal, items, String::new()),",
        caught_by: &["S10"],
        why: "overwriting in place needs no space, except on btrfs and beside a snapshot",
    },
];
