//! The invitation: one file with everything that a new node needs to join. `docs/formats.md` describes its format.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde::Deserialize;
use toml::{Table, Value};

use crate::hand_written;

/// The format of an invitation for one node.
const PERSONAL_FORMAT: i64 = 1;
/// The format of an invitation that all nodes share. It has no `id`.
const SHARED_FORMAT: i64 = 2;
const BYTES_MAX: usize = 1 << 20;
/// The names of the files that an invitation may contain. No other name is accepted, because the names are used as
/// paths.
const FILES: [&str; 7] = [
    "ca.crt",
    "client-ca.crt",
    "cluster.key",
    "node.crt",
    "node.key",
    "server.crt",
    "server.key",
];

/// The name of the invitation file that is placed in the data directory of a running node, to give that node
/// certificates and an address. The node deletes the file.
pub const OWN_INVITATION: &str = "own.invite";
/// The name of the file that replaces [`OWN_INVITATION`] if the node rejects that invitation. It contains the reason.
pub const OWN_REFUSAL: &str = "own.refusal";

#[derive(Clone, Default, PartialEq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub struct Invitation {
    /// The id in the node's certificate, or `None` if all nodes share this invitation.
    pub id: Option<u16>,
    /// The id of the cluster to join, or `None` if the invited nodes will create a new cluster.
    pub cluster: Option<String>,
    /// The key for encryption at rest, which no other node has.
    pub storage_key: Option<String>,
    /// True if `advertise` in `serve` was detected, so that the node may replace it when its machine gets another address.
    #[serde(default)]
    pub is_address_found: bool,
    /// The node's settings, as in a settings file. A relative path names one of `files`.
    pub serve: Table,
    pub files: BTreeMap<String, String>,
}

impl Invitation {
    /// Reads an invitation from a private file. The caller adds the file's name to an error.
    pub fn read(path: &Path) -> Result<Self, String> {
        let text = files::text::read_secret(path, BYTES_MAX).map_err(|it| it.to_string())?;
        Self::parse(&text)
    }

    pub fn parse(text: &str) -> Result<Self, String> {
        let damaged =
            |why: &str| format!("this is no complete invitation ({why}); copy the file again");
        let (_, table) = hand_written::parse_toml::<Table>(text).map_err(|it| damaged(&it))?;
        match table.get("invitation").and_then(Value::as_integer) {
            Some(PERSONAL_FORMAT) if !table.contains_key("id") => {
                return Err(damaged("it names no node"));
            }
            Some(PERSONAL_FORMAT | SHARED_FORMAT) => {}
            Some(other) => {
                return Err(format!(
                    "its format {other} is from a later release; upgrade Hark on this machine"
                ));
            }
            None => return Err(damaged("it has no format number")),
        }
        let (invitation, _) = hand_written::parse_toml::<Self>(text).map_err(|it| damaged(&it))?;
        if !invitation.files.keys().all(|it| FILES.contains(&&**it)) {
            return Err(damaged("it holds an unknown file"));
        }
        if !invitation.serve.values().all(|it| literal(it).is_some()) {
            return Err(damaged("a setting is no text, number, switch or list"));
        }
        Ok(invitation)
    }

    pub fn text(&self) -> String {
        let mut text = match self.id {
            Some(id) => format!(
                "# The invitation of one node to a Hark cluster. It holds secret keys.\n\
                 # Start the node with: hark serve --join FILE\n\
                 invitation = {PERSONAL_FORMAT}\nid = {id}\n"
            ),
            None => format!(
                "# The invitation of all nodes of a Hark cluster. It holds secret keys.\n\
                 # Add --join FILE to the command that starts each node.\n\
                 invitation = {SHARED_FORMAT}\n"
            ),
        };

        let line = |key: &str, value: &String| format!("{key} = {}\n", quoted(value));
        text.extend(self.cluster.iter().map(|it| line("cluster", it)));
        text.extend(self.storage_key.iter().map(|it| line("storage-key", it)));
        if self.is_address_found {
            text += "is-address-found = true\n";
        }

        // The files come last, so that a truncated copy of the invitation can be detected by a missing file.
        text += &format!("\n{}\n[files]\n", settings_text(&self.serve));
        text.extend(self.files.iter().map(|(name, it)| line(&key(name), it)));
        text
    }
}

/// Omits the secrets.
impl fmt::Debug for Invitation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Invitation");
        debug.field("id", &self.id).finish_non_exhaustive()
    }
}

/// Formats `serve` as the table `[serve]` of a settings file.
pub fn settings_text(serve: &Table) -> String {
    let line = |(name, value): (&String, _)| Some(format!("{} = {}\n", key(name), literal(value)?));
    format!(
        "[serve]\n{}",
        String::from_iter(serve.iter().filter_map(line))
    )
}

/// Formats a setting's value as TOML. Returns `None` for a float, a date or a table, which no setting uses.
fn literal(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(quoted(text)),
        Value::Integer(number) => Some(number.to_string()),
        Value::Boolean(switch) => Some(switch.to_string()),
        Value::Array(items) => {
            let items: Option<Vec<_>> = items.iter().map(literal).collect();
            Some(format!("[{}]", items?.join(", ")))
        }
        Value::Float(_) | Value::Datetime(_) | Value::Table(_) => None,
    }
}

fn key(name: &str) -> String {
    let is_bare = |it: char| it.is_ascii_lowercase() || it == '-';
    if !name.is_empty() && name.chars().all(is_bare) {
        name.to_owned()
    } else {
        quoted(name)
    }
}

/// Quotes a string for TOML, whose string syntax is the same as JSON's, except that DEL must be escaped too.
fn quoted(text: &str) -> String {
    let json = serde_json::Value::from(text).to_string();
    json.replace('\x7f', "\\u007f")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FORMAT_1: &str = r#"# The invitation of one node to a Hark cluster. It holds secret keys.
# Start the node with: hark serve --join FILE
invitation = 1
id = 3
cluster = "0123456789abcdef0123456789abcdef"
storage-key = "key"

[serve]
default-partitions = 4
edge = true
peers = ["a:7946", "[::1]:1"]
rack = "\"é\\\u007f\t"

[files]
"ca.crt" = "a\nb\n"
"node.key" = "c\n"
"#;

    const FORMAT_2: &str = r#"# The invitation of all nodes of a Hark cluster. It holds secret keys.
# Add --join FILE to the command that starts each node.
invitation = 2

[serve]

[files]
"ca.crt" = "a\nb\n"
"#;

    #[test]
    fn format_2_is_read_and_written_unchanged() {
        let invitation = Invitation::parse(FORMAT_2).unwrap();
        assert_eq!(invitation.id, None);
        assert_eq!(invitation.text(), FORMAT_2);
    }

    #[test]
    fn format_1_is_read_and_written_unchanged() {
        for text in [FORMAT_1, &FORMAT_1.replace('\n', "\r\n")] {
            let invitation = Invitation::parse(text).unwrap();
            assert_eq!(invitation.files["ca.crt"], "a\nb\n");
            assert_eq!(invitation.text(), FORMAT_1);
        }
    }

    #[test]
    fn a_truncated_copy_is_refused_or_lacks_a_file() {
        for end in (0..FORMAT_1.trim_end().len()).filter(|it| FORMAT_1.is_char_boundary(*it)) {
            let files = Invitation::parse(&FORMAT_1[..end]).map_or(0, |it| it.files.len());
            assert!(files < 2, "{end}");
        }
    }

    #[test]
    fn other_files_are_refused_with_their_cause() {
        for (from, to, cause) in [
            ("invitation = 1", "invitation = 3", "later release"),
            ("id = 3", "", "names no node"),
            ("invitation = 1", "", "no format number"),
            ("\"ca.crt\"", "\"../ca.crt\"", "unknown file"),
            ("edge = true", "edge = 1.5", "no text"),
            ("id = 3", "id = 65536", "line 4"),
        ] {
            let why = Invitation::parse(&FORMAT_1.replace(from, to)).unwrap_err();
            assert!(why.contains(cause), "{why}");
        }
    }
}
