//! The table `provisional`: topics that were created without a majority. It is created on first use, so that earlier
//! releases still open the database. Rows are never deleted, because a returning node may query a topic's stage.

use catalog::ProvisionalTopic;
use model::{Timestamp, TopicId};
use rusqlite::{Params, Row, params};

use super::MetadataDb;
use super::rows::topic_name;

const TABLE: &str = "CREATE TABLE IF NOT EXISTS provisional (
    id BLOB PRIMARY KEY CHECK (length(id) = 16),
    name TEXT NOT NULL,
    created_ms INTEGER NOT NULL,
    stage INTEGER NOT NULL CHECK (stage IN (0, 1, 2))
) STRICT, WITHOUT ROWID";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProvisionalEntry {
    pub topic: ProvisionalTopic,
    pub stage: AdoptionStage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AdoptionStage {
    /// Not yet adopted by the catalog, nor merged into a topic of the same name.
    Open,
    Adopted,
    /// The node has republished its own messages to the topic that took the name.
    Merged,
}

impl MetadataDb {
    /// Returns the provisional topics in the stage `Open`, and those in the stage `Merged` whose logs are still on this
    /// node.
    pub fn unresolved_provisional(&self) -> rusqlite::Result<Vec<ProvisionalEntry>> {
        let filter = "stage = 0 OR stage = 2 AND id IN (SELECT id FROM topics)";
        self.select_provisional(filter, [])
    }

    /// Returns the stage of a topic, or `None` if it was never provisional on this node.
    pub fn provisional_stage(&self, id: TopicId) -> rusqlite::Result<Option<AdoptionStage>> {
        let entries = self.select_provisional("id = ?1", [id.as_bytes()])?;
        Ok(entries.first().map(|entry| entry.stage))
    }

    pub fn put_provisional(
        &self,
        ProvisionalEntry { topic, stage }: &ProvisionalEntry,
    ) -> rusqlite::Result<()> {
        let stage: u8 = match stage {
            AdoptionStage::Open => 0,
            AdoptionStage::Adopted => 1,
            AdoptionStage::Merged => 2,
        };
        let name = topic.name.as_str();
        let created = topic.created.as_millis();
        self.change(|change| {
            change.execute_batch(TABLE)?;
            let insert = "INSERT OR REPLACE INTO provisional VALUES (?1, ?2, ?3, ?4)";
            let values = params![topic.id.as_bytes(), name, created, stage];
            change.execute(insert, values).map(drop)
        })
    }

    fn select_provisional(
        &self,
        filter: &str,
        values: impl Params,
    ) -> rusqlite::Result<Vec<ProvisionalEntry>> {
        if !self.has_table("provisional")? {
            return Ok(Vec::new());
        }
        let query = format!("SELECT id, name, created_ms, stage FROM provisional WHERE {filter}");
        self.select(&query, values, entry)
    }
}

fn entry(row: &Row<'_>) -> rusqlite::Result<ProvisionalEntry> {
    let topic = ProvisionalTopic {
        id: TopicId::from_bytes(row.get(0)?),
        name: topic_name(row, 1)?,
        created: Timestamp::from_millis(row.get(2)?).unwrap_or_default(),
    };
    let stage = match row.get::<_, u8>(3)? {
        0 => AdoptionStage::Open,
        1 => AdoptionStage::Adopted,
        _ => AdoptionStage::Merged,
    };
    Ok(ProvisionalEntry { topic, stage })
}
