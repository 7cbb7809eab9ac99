//! Converts between rows of `hark.db` and Rust values.

use std::collections::HashMap;
use std::time::Duration;

use broker_api::TopicSettings;
use model::{Offset, PartitionId, PartitionIndex, Timestamp, TopicId, TopicName};
use rusqlite::Row;
use rusqlite::types::Type;
use sorted::SortedSet;

use super::{SavedProducers, TopicRow};

pub(super) const SELECT_TOPICS: &str = "SELECT id, name, partitions, created_ms, applied, \
     retention_ms, retention_bytes, segment_bytes, max_message_bytes FROM topics ORDER BY name";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedAges {
    /// An encoded [`RunTimeHistory`](crate::ages::RunTimeHistory); `None` on a new node, or if an older release last
    /// used the database.
    pub(crate) lifetime: Option<Vec<u8>>,
    /// Encoded [`AgeMarks`](crate::ages::AgeMarks).
    pub(crate) logs: HashMap<PartitionId, Vec<u8>>,
}

/// Decodes a row of [`SELECT_TOPICS`], leaving `held` empty.
pub(super) fn topic(row: &Row<'_>) -> rusqlite::Result<TopicRow> {
    Ok(TopicRow {
        id: TopicId::from_bytes(row.get(0)?),
        name: topic_name(row, 1)?,
        partitions: row.get(2)?,
        created: Timestamp::from_millis(row.get(3)?)
            .ok_or_else(|| invalid_column(3, NegativeNumberError))?,
        applied: row.get(4)?,
        held: SortedSet::new(),
        settings: TopicSettings {
            retention: unsigned(row, 5)?.map(Duration::from_millis),
            retention_bytes: unsigned(row, 6)?,
            segment_bytes: unsigned(row, 7)?,
            max_message_bytes: unsigned(row, 8)?
                .map(|bytes| usize::try_from(bytes).unwrap_or(usize::MAX)),
        },
    })
}

/// Returns the settings in column order, saturated to SQLite's signed integers.
pub(super) fn settings(settings: &TopicSettings) -> [Option<i64>; 4] {
    let signed = |value: u64| i64::try_from(value).unwrap_or(i64::MAX);
    let retention = settings.retention.map(|time| time.as_millis());
    [
        retention.map(|millis| i64::try_from(millis).unwrap_or(i64::MAX)),
        settings.retention_bytes.map(signed),
        settings.segment_bytes.map(signed),
        settings.max_message_bytes.map(|bytes| signed(bytes as u64)),
    ]
}

pub(super) fn partition(row: &Row<'_>) -> rusqlite::Result<PartitionId> {
    Ok(PartitionId {
        topic: TopicId::from_bytes(row.get(0)?),
        index: PartitionIndex(row.get(1)?),
    })
}

pub(super) fn producers(row: &Row<'_>) -> rusqlite::Result<SavedProducers> {
    Ok(SavedProducers {
        partition: partition(row)?,
        up_to: Offset::from_wire(row.get(2)?)
            .ok_or_else(|| invalid_column(2, NegativeNumberError))?,
        table: row.get(3)?,
    })
}

fn unsigned(row: &Row<'_>, column: usize) -> rusqlite::Result<Option<u64>> {
    let value: Option<i64> = row.get(column)?;
    let checked =
        value.map(|value| u64::try_from(value).map_err(|error| invalid_column(column, error)));
    checked.transpose()
}

pub(super) fn topic_name(row: &Row<'_>, column: usize) -> rusqlite::Result<TopicName> {
    let name = row.get::<_, String>(column)?.parse::<TopicName>();
    name.map_err(|error| invalid_column(column, error))
}

fn invalid_column(
    column: usize,
    error: impl std::error::Error + Send + Sync + 'static,
) -> rusqlite::Error {
    rusqlite::Error::FromSqlConversionFailure(column, Type::Integer, Box::new(error))
}

#[derive(Debug, thiserror::Error)]
#[error("unexpected negative number")]
struct NegativeNumberError;
