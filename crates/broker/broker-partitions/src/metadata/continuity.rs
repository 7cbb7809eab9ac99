//! The table `continuity`, which records whether the node last stopped cleanly, and when it last suspected that its
//! directory was outdated.
//!
//! The table is created at the first boot of a release that supports it.

use model::{LeaderEpoch, Timestamp};
use replica::continuity::{Continuity, DirectoryState, SuspectedRollback};
use rusqlite::{Row, params};

use super::MetadataDb;

/// `machine` identifies the boot of the operating system on which the node runs. It is empty if that boot is unknown,
/// and NULL after a clean shutdown.
const TABLE: &str = "
CREATE TABLE IF NOT EXISTS continuity (
    one INTEGER PRIMARY KEY CHECK (one = 1),
    machine BLOB,
    outdated_ms INTEGER,
    outdated_epoch INTEGER,
    unconfirmed_ms INTEGER,
    unconfirmed_epoch INTEGER
) STRICT;
";

/// The facts about one start of the node that decide whether the node can trust its data directory.
#[derive(Debug, Clone, Copy)]
pub struct BootFacts {
    pub at: Timestamp,
    /// The boot id of the operating system.
    pub machine: Option<[u8; 16]>,
    pub is_first: bool,
    pub is_copy: bool,
    /// True if the node previously had a different data directory.
    pub has_lost_disk: bool,
}

impl MetadataDb {
    /// Records that the node is running. Returns the [`Continuity`], which decides whether the node's origin logs can
    /// continue at their end offsets.
    pub fn record_boot(&self, boot: &BootFacts) -> rusqlite::Result<Continuity> {
        let saved = self.saved_continuity()?;
        let machine = boot.machine.map(Vec::from);
        let directory = match &saved {
            _ if boot.is_copy => DirectoryState::Outdated,
            None if boot.has_lost_disk => DirectoryState::Outdated,
            None if boot.is_first => DirectoryState::Current,
            Some((_, previous)) if previous.is_none() || *previous == machine => {
                DirectoryState::Current
            }
            _ => DirectoryState::Unconfirmed,
        };
        let continuity = saved.unwrap_or_default().0.after_boot(directory, boot.at);

        let outdated = continuity.outdated;
        let unconfirmed = continuity.unconfirmed;
        let values = params![
            machine.unwrap_or_default(),
            outdated.map(|it| it.at.as_millis()),
            outdated.map(|it| it.epoch.0),
            unconfirmed.map(|it| it.at.as_millis()),
            unconfirmed.map(|it| it.epoch.0),
        ];
        self.change(|change| {
            change.execute_batch(TABLE)?;
            let insert = "INSERT OR REPLACE INTO continuity VALUES (1, ?1, ?2, ?3, ?4, ?5)";
            change.execute(insert, values).map(drop)
        })?;

        Ok(continuity)
    }

    pub fn record_clean_stop(&self) -> rusqlite::Result<()> {
        self.execute("UPDATE continuity SET machine = NULL", [])
    }

    fn saved_continuity(&self) -> rusqlite::Result<Option<(Continuity, Option<Vec<u8>>)>> {
        if !self.has_table("continuity")? {
            return Ok(None);
        }
        let query = "SELECT outdated_ms, outdated_epoch, unconfirmed_ms, unconfirmed_epoch, machine FROM continuity";
        let mut rows: Vec<_> = self.select(query, [], |row| {
            let continuity = Continuity {
                outdated: suspect_boot(row, 0)?,
                unconfirmed: suspect_boot(row, 2)?,
            };
            Ok((continuity, row.get(4)?))
        })?;
        Ok(rows.pop())
    }
}

fn suspect_boot(row: &Row<'_>, column: usize) -> rusqlite::Result<Option<SuspectedRollback>> {
    let at = row
        .get::<_, Option<i64>>(column)?
        .and_then(Timestamp::from_millis);
    let epoch = row.get::<_, Option<u32>>(column + 1)?.map(LeaderEpoch);
    Ok(at
        .zip(epoch)
        .map(|(at, epoch)| SuspectedRollback { at, epoch }))
}
