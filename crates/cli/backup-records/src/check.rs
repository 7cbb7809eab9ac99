//! Reads every file that a restore needs, so that a damaged backup is refused before anything changes.

use std::time::Duration;

use archive::contents::{DelayedMessage, SavedSession};
use archive::{ChunkFile, CopiedTopic, DataFile};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::{Offset, Record, Timestamp};
use mqtt::{ClientId, StoredSession};
use sorted::{SortedMap, SortedSet};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

use crate::directory::{Directory, name_of};
use crate::meter::ProgressMeter;

const FILES_AT_ONCE: usize = 4;
const ID_HEADER: &[u8] = b"hark-id";
/// The time for which a partition remembers a message's `hark-id` header, and drops other messages with that id.
const ID_WINDOW: Duration = Duration::from_secs(5 * 60);

/// The ids of the delayed messages that were delivered while the backup ran, and so are also among the backup's
/// records.
pub type Delivered = SortedSet<String>;

/// The delayed messages that may have been delivered before their topic was copied, by id. Each has the earliest
/// timestamp that its delivered record can have.
type DueMessages = SortedMap<String, Timestamp>;

pub async fn check(directory: &Directory, topics: &[&CopiedTopic]) -> Outcome<Vec<Delivered>> {
    let bytes = topics
        .iter()
        .flat_map(|it| it.files())
        .map(|it| it.bytes)
        .sum();
    let meter = ProgressMeter::start("checking", topics.len(), Some(bytes));
    let checks = stream::iter(topics).map(async |topic| {
        check_topic(directory, topic, &meter).await.map_err(|it| {
            let repair = if topic.is_deleted {
                "`hark backup --prune` drops this deleted topic"
            } else {
                "`hark backup --full` copies it again"
            };
            let name = &topic.topic.name;
            Failure::new(it.exit, format!("topic '{name}': {it}; {repair}"))
        })
    });
    let checks = checks.buffered(FILES_AT_ONCE).collect::<Vec<_>>();
    let outcomes = meter.during(checks).await;
    // The first failure becomes the command's error. Print the other failures too, so that the user can see which
    // topics can still be restored.
    for failure in outcomes.iter().filter_map(|it| it.as_ref().err()).skip(1) {
        note(&format!("hark: {failure}"));
    }
    outcomes.into_iter().collect()
}

/// Checks that the files of MQTT sessions can be read and decoded. Returns the number of sessions.
pub async fn check_sessions(directory: &Directory, files: &[DataFile]) -> Outcome<usize> {
    let mut count = 0;
    for &file in files {
        let sessions = directory.run(move |it| read_sessions(it, &file));
        let sessions = sessions.await.map_err(|it| {
            let message = format!("MQTT sessions: {it}; `hark backup` copies them again");
            Failure::new(it.exit, message)
        })?;
        count += sessions.len();
    }
    Ok(count)
}

pub fn read_sessions(
    directory: &Directory,
    file: &DataFile,
) -> Outcome<Vec<(ClientId, StoredSession)>> {
    let saved: Vec<SavedSession> = directory.read(file)?;
    let sessions: Option<_> = saved
        .iter()
        .map(|it| StoredSession::decode(&it.0))
        .collect();
    sessions.ok_or_else(|| directory.damaged(&name_of(file), "cannot be decoded"))
}

async fn check_topic(
    directory: &Directory,
    topic: &CopiedTopic,
    meter: &ProgressMeter,
) -> Outcome<Delivered> {
    let mut due = DueMessages::new();
    let mut delivered = Delivered::new();
    for file in topic.delayed.iter().copied() {
        let messages: Vec<DelayedMessage> = directory.run(move |it| it.read(&file)).await?;
        let messages = messages
            .into_iter()
            .filter(|it| it.deliver_at <= topic.copied.after(ID_WINDOW));
        due.extend(messages.map(|it| {
            (
                it.id,
                it.record
                    .timestamp
                    .unwrap_or_else(|| it.deliver_at.before(ID_WINDOW)),
            )
        }));
        meter.add_bytes(file.bytes);
    }

    let due = std::sync::Arc::new(due);
    let chunks = topic.logs.iter().flat_map(|log| {
        let starts = [Offset::ZERO]
            .into_iter()
            .chain(log.chunks.iter().map(|it| it.end));
        starts.zip(log.chunks.iter().copied())
    });
    let checks = stream::iter(chunks).map(|(from, chunk)| {
        let due = due.clone();
        directory.run(move |it| Ok((chunk.file.bytes, check_chunk(it, from, &chunk, &due)?)))
    });

    let mut checks = checks.buffered(FILES_AT_ONCE);
    while let Some((bytes, ids)) = checks.try_next().await? {
        meter.add_bytes(bytes);
        delivered.extend(ids);
    }

    meter.finish_topic();
    Ok(delivered)
}

/// Checks that the offsets of a file's batches ascend from `from` to the end that the manifest lists. Returns the ids
/// of the `due` messages that the file has as records.
fn check_chunk(
    directory: &Directory,
    mut from: Offset,
    chunk: &ChunkFile,
    due: &DueMessages,
) -> Outcome<Vec<String>> {
    let batches = directory.read_batches(&chunk.file)?;
    let mut ids = Vec::new();
    let out_of_order = || {
        directory.damaged(
            &name_of(&chunk.file),
            "does not have the offsets that the manifest lists",
        )
    };
    for batch in &batches {
        let header = batch.header();
        if header.base_offset < from || header.is_control {
            return Err(out_of_order());
        }
        from = header.next_offset();
        if !due.is_empty() && header.record_count == 1 {
            let records = compress::records(batch).into_iter().flatten().flatten();
            ids.extend(records.filter_map(|(_, record)| due_id(&record, due)));
        }
    }
    (from == chunk.end).then_some(ids).ok_or_else(out_of_order)
}

fn due_id(record: &Record, due: &DueMessages) -> Option<String> {
    let id = record
        .headers
        .iter()
        .find(|it| it.name == ID_HEADER)?
        .value
        .as_deref()?;
    let (id, earliest) = due.get_key_value(str::from_utf8(id).ok()?)?;
    (record.timestamp >= Some(*earliest)).then(|| id.clone())
}
