//! The tables `profiles` and `awaited`. Both are created on first use, so that earlier releases still open the database.
//!
//! `awaited` repeats the subscriptions that wait for a topic or a node. Earlier releases read and change only that table, so
//! those subscriptions survive an upgrade and a rollback.

use model::{NodeId, TopicName};
use rusqlite::params;

use super::Metadata;
use super::rows::invalid_column;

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

impl Metadata {
    pub fn profiles(&self) -> rusqlite::Result<Vec<Vec<u8>>> {
        let database = self.database.lock();
        let connection = database.connection();
        if !connection.table_exists(None, "profiles")? {
            return Ok(Vec::new());
        }
        let mut query = connection.prepare("SELECT profile FROM profiles")?;
        query.query_map([], |row| row.get(0))?.collect()
    }

    pub fn awaited(&self) -> rusqlite::Result<Vec<(NodeId, TopicName)>> {
        let database = self.database.lock();
        let connection = database.connection();
        if !connection.table_exists(None, "awaited")? {
            return Ok(Vec::new());
        }
        let mut query = connection.prepare("SELECT name, node FROM awaited")?;
        let rows = query.query_map([], |row| {
            let name: String = row.get(0)?;
            let name = name
                .parse::<TopicName>()
                .map_err(|error| invalid_column(0, error))?;
            Ok((NodeId(row.get(1)?), name))
        })?;
        rows.collect()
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
