//! Keeps a log of scheduled messages at about twice the size of its waiting messages.
//!
//! Compaction reads the oldest entries, appends the live ones again, and deletes the part that it has read. It works in
//! small steps, so that other writes continue. A crash in between leaves only harmless duplicates.

use std::convert::Infallible;
use std::time::Duration;

use model::Offset;
use tokio::time::sleep;

use super::entry::Entry;
use super::index::Index;
use super::log::decode;
use super::shard::Shard;

/// The bytes of obsolete entries that a log may hold in addition to the size of its waiting messages.
const SLACK_BYTES: u64 = 4 << 20;
/// The maximum number of chunks that one pass reads before it deletes the processed start of the log.
const CHUNKS_PER_PASS: usize = 16;
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

impl Shard {
    pub(super) async fn compact(&self) -> Infallible {
        let mut start = self.start;
        let mut progress = self.progress.watcher();
        loop {
            progress.mark_seen();
            if self.end_if_wasteful(start, SLACK_BYTES).is_none() {
                progress.changed().await;
            } else if let Err(why) = self.compact_once(&mut start).await {
                tracing::debug!(why, "could not compact scheduled messages; retrying");
                sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// Runs one pass of compaction, and advances `start`. All entries before `start` are obsolete.
    async fn compact_once(&self, start: &mut Offset) -> Result<(), String> {
        for _ in 0..CHUNKS_PER_PASS {
            let Some(end) = self.end_if_wasteful(*start, 0) else {
                break;
            };

            let chunk = self.log.stored.read_chunk(*start..end).await;
            let chunk = chunk.map_err(|error| error.to_string())?;
            let records = chunk.records.into_iter();
            let entries = records.map(|(offset, record)| Ok((offset, decode(record)?.0)));
            let entries: Vec<(Offset, Entry)> = entries.collect::<Result<_, String>>()?;

            // Waiting for this write also waits for all earlier ones. That matters because an entry may be deleted only
            // once the `Remove` that made it obsolete is committed.
            let copied = self.change(|index| {
                let entries = entries.into_iter();
                let kept = entries.filter_map(|(offset, entry)| to_keep(index, offset, entry));
                kept.collect()
            });
            copied.await.map_err(|error| error.to_string())?;

            *start = chunk.next;
            let mut state = self.state.lock();
            state.log_bytes = if *start >= state.next {
                0
            } else {
                state.log_bytes.saturating_sub(chunk.bytes)
            };
        }

        let _no_reads = self.deleting.write().await;
        self.log.stored.delete_before(*start).await
    }

    /// Returns the committed end of the log if the log has too many obsolete entries after `start`.
    fn end_if_wasteful(&self, start: Offset, slack: u64) -> Option<Offset> {
        let state = self.state.lock();
        let is_wasteful = state.log_bytes > 2 * state.index.bytes() + slack;
        (is_wasteful && start < state.committed).then_some(state.committed)
    }
}

/// Returns the entry that must be appended before the entry at `offset` may be deleted, if any.
fn to_keep(index: &Index, offset: Offset, entry: Entry) -> Option<Entry> {
    let Entry::Release { target, .. } = entry else {
        return index.is_waiting(offset, &entry).then_some(entry);
    };
    let (release, at) = index.topic(target.id)?.release.as_ref()?;
    let release = (*at == offset).then(|| release.clone())?;
    Some(Entry::Release { target, release })
}
