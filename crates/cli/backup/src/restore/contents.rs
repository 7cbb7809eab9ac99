//! Lists the contents of a backup that has passed its check.

use archive::{CopiedTopic, Manifest};
use serde::Serialize;
use system::rfc3339;
use terminal::exit::Outcome;
use terminal::output::{Out, Table};
use terminal::text::{counted, joined, yes_or_no};
use terminal::units::Size;

#[derive(Debug, Serialize)]
struct Contents {
    cluster: String,
    begun_ms: i64,
    encrypted: bool,
    users: usize,
    rules: usize,
    mqtt_sessions: usize,
    topics: Vec<Row>,
    /// The ways in which the backup is incomplete or inconsistent.
    problems: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Row {
    name: String,
    id: String,
    mode: String,
    records: u64,
    bytes: u64,
    groups: Vec<String>,
    copied_ms: i64,
    deleted: bool,
}

pub(super) fn show(
    manifest: &Manifest,
    problems: &[String],
    mqtt_sessions: usize,
    encrypted: bool,
    topics: &[&CopiedTopic],
    out: &mut Out,
) -> Outcome {
    let rows = topics.iter().map(|it| Row {
        name: it.topic.name.to_string(),
        id: joined(it.topic.id(), ""),
        mode: joined(it.topic.links.last().map(|link| link.mode.as_str()), ""),
        records: it.records(),
        bytes: it.files().map(|file| file.bytes).sum(),
        groups: it.groups.iter().map(|group| group.name.clone()).collect(),
        copied_ms: it.copied.as_millis(),
        deleted: it.is_deleted,
    });
    let contents = Contents {
        cluster: manifest.cluster.to_string(),
        begun_ms: manifest.begun.as_millis(),
        encrypted,
        users: manifest.access.users.len(),
        rules: manifest.access.rules.len(),
        mqtt_sessions,
        topics: rows.collect(),
        problems: problems.to_vec(),
    };
    out.show_text(&contents, || contents.text())
}

impl Contents {
    fn text(&self) -> String {
        let mut table = Table::new(&[
            "TOPIC", "ID", "MODE", "RECORDS", "SIZE", "GROUPS", "COPIED", "DELETED",
        ]);
        for topic in &self.topics {
            let size = Size(topic.bytes);
            let copied = rfc3339(topic.copied_ms);
            let cells: [&dyn ToString; 8] = [
                &topic.name,
                &topic.id,
                &topic.mode,
                &topic.records,
                &size,
                &topic.groups.len(),
                &copied,
                &yes_or_no(topic.deleted),
            ];
            table.row(cells.map(ToString::to_string));
        }

        let users = counted(self.users as u64, "user");
        let rules = counted(self.rules as u64, "rule");
        let sessions = match self.mqtt_sessions {
            0 => String::new(),
            count => format!("{}, ", counted(count as u64, "MQTT session")),
        };
        let state = if self.problems.is_empty() {
            "intact"
        } else {
            "undamaged but incomplete or inconsistent"
        };
        format!(
            "{}\nthe {}encrypted backup of {} is {state}, and has {sessions}{users} and {rules}",
            table.text(),
            if self.encrypted { "" } else { "un" },
            rfc3339(self.begun_ms)
        )
    }
}
