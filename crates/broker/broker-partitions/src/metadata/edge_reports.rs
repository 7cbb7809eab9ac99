//! The table `edge_reports`: the last report that this hub has from each edge node. The table is created with its first row.

use broker_api::EdgeReport;
use model::{NodeId, Timestamp};
use rusqlite::params;

use super::MetadataDb;

const TABLE: &str = "
CREATE TABLE IF NOT EXISTS edge_reports (
    node INTEGER PRIMARY KEY,
    last_seen_ms INTEGER NOT NULL,
    unsent_messages INTEGER NOT NULL
) STRICT;
DELETE FROM edge_reports;
";

impl MetadataDb {
    pub fn edge_reports(&self) -> rusqlite::Result<Vec<(NodeId, EdgeReport)>> {
        if !self.has_table("edge_reports")? {
            return Ok(Vec::new());
        }
        let query = "SELECT node, last_seen_ms, unsent_messages FROM edge_reports";
        self.select(query, [], |row| {
            let report = EdgeReport {
                last_seen: Timestamp::from_millis(row.get(1)?).unwrap_or_default(),
                unsent_messages: row.get::<_, i64>(2)?.cast_unsigned(),
            };
            Ok((NodeId(row.get(0)?), report))
        })
    }

    /// Replaces all reports.
    pub fn save_edge_reports(&self, reports: &[(NodeId, EdgeReport)]) -> rusqlite::Result<()> {
        self.change(|change| {
            change.execute_batch(TABLE)?;
            let mut insert = change.prepare("INSERT INTO edge_reports VALUES (?1, ?2, ?3)")?;
            for (node, report) in reports {
                let unsent = report.unsent_messages.cast_signed();
                insert.execute(params![node.0, report.last_seen.as_millis(), unsent])?;
            }
            Ok(())
        })
    }
}
