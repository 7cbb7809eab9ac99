//! The tables `profiles` and `awaited`. Both are created on first use, so that earlier releases still open the database.
//!
//! `awaited` duplicates those subscriptions in the profiles that wait for a topic or a node. Earlier releases read and
//! change only `awaited`, so keeping it lets those subscriptions survive an upgrade and a rollback.

use model::{NodeId, TopicName};
use rusqlite::params;

use super::MetadataDb;
use super::rows::topic_name;

const TABLES: &str = "
CREATE TABLE IF NOT EXISTS profiles (
    node INTEGER PRIMARY KEY,
    profile BLOB NOT NULL
) STRICT;
CREATE TABLE IF NOT EXISTS awaited (
    name TEXT NOT NULL,
    node INTEGER NOT NULL,
    PRIMARY KEY (name, node)
) STRICT, WITHOUT ROWID;
";

impl MetadataDb {
    pub fn profiles(&self) -> rusqlite::Result<Vec<Vec<u8>>> {
        if !self.has_table("profiles")? {
            return Ok(Vec::new());
        }
        self.select("SELECT profile FROM profiles", [], |row| row.get(0))
    }

    pub fn awaited(&self) -> rusqlite::Result<Vec<(NodeId, TopicName)>> {
        if !self.has_table("awaited")? {
            return Ok(Vec::new());
        }
        self.select("SELECT name, node FROM awaited", [], |row| {
            Ok((NodeId(row.get(1)?), topic_name(row, 0)?))
        })
    }

    /// Stores encoded profiles and, if given, replaces the rows of `awaited`, in one transaction.
    pub fn save_profiles(
        &self,
        profiles: &[(NodeId, Vec<u8>)],
        awaited: Option<&[(NodeId, TopicName)]>,
    ) -> rusqlite::Result<()> {
        self.change(|change| {
            change.execute_batch(TABLES)?;
            for (node, profile) in profiles {
                let sql = "INSERT OR REPLACE INTO profiles (node, profile) VALUES (?1, ?2)";
                change.execute(sql, params![node.0, profile])?;
            }
            if let Some(awaited) = awaited {
                change.execute("DELETE FROM awaited", [])?;
                let mut insert =
                    change.prepare("INSERT INTO awaited (name, node) VALUES (?1, ?2)")?;
                for (node, topic) in awaited {
                    insert.execute(params![topic.as_str(), node.0])?;
                }
            }
            Ok(())
        })
    }
}
