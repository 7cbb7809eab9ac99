//! The peers file: one map for all nodes, `{"A": ["host", port], …}`. It may have comments and trailing commas.

use std::fmt;
use std::path::Path;

use http_api::PeerAddress;
use model::NodeId;
use model::limits::{ADDRESS_BYTES_MAX, NODES_MAX};
use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;
use sorted::{Order as _, SortedMap};
use terminal::exit::{Failure, Outcome};
use terminal::text::joined;

use crate::hand_written;

const NAME_BYTES_MAX: usize = 64;
/// Maximum length of an entry's JSON text, with room for white space and escapes.
const ENTRY_BYTES_MAX: usize = 8 * ADDRESS_BYTES_MAX;

/// The peer address of every node, by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeersFile {
    nodes: SortedMap<String, PeerAddress>,
}

impl PeersFile {
    pub fn read(path: &Path) -> Outcome<Self> {
        hand_written::read_json(path)
            .map_err(|why| Failure::config(format!("peers file {}: {why}", path.display())))
    }

    pub fn parse(text: &str) -> Result<Self, String> {
        hand_written::parse_json(text)
    }

    pub fn addresses(&self) -> impl Iterator<Item = &PeerAddress> {
        self.nodes.values()
    }

    pub fn entries(&self) -> impl Iterator<Item = (&str, &PeerAddress)> {
        let nodes = self.nodes.iter();
        nodes.map(|(name, address)| (name.as_str(), address))
    }

    /// Returns the id and address of the named node. If all names in the file are node ids, the name is used as the id.
    /// Otherwise the id is the name's index in sorted order. That index is reliable only in a new cluster, because
    /// editing the file can shift it.
    pub fn node(&self, name: &str) -> Option<(NodeId, &PeerAddress)> {
        let address = self.nodes.get(name)?;
        let id = match name.parse() {
            Ok(id) if self.names_are_ids() => id,
            _ => {
                let position = self.nodes.keys().position(|known| known == name)?;
                NodeId(u16::try_from(position).ok()?)
            }
        };
        Some((id, address))
    }

    /// Returns `name` in the upper and lower case in which the file has it, or unchanged if there is no single match.
    pub fn spelling<'a>(&'a self, name: &'a str) -> &'a str {
        spelling(name, self.nodes.keys().map(String::as_str))
    }

    pub fn names(&self) -> String {
        joined(self.nodes.keys(), ", ")
    }

    pub fn names_are_ids(&self) -> bool {
        self.nodes.keys().all(|name| name.parse::<NodeId>().is_ok())
    }

    fn duplicate_id(&self) -> Option<NodeId> {
        if !self.names_are_ids() {
            return None;
        }
        let mut ids: Vec<NodeId> = self.nodes.keys().filter_map(|n| n.parse().ok()).collect();
        ids.order();
        let pair = ids.windows(2).find(|pair| pair.first() == pair.last())?;
        pair.first().copied()
    }
}

impl<'de> Deserialize<'de> for PeersFile {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FileVisitor)
    }
}

struct FileVisitor;

impl<'de> Visitor<'de> for FileVisitor {
    type Value = PeersFile;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map of names to addresses, as in {\"A\": [\"host\", 7946]}")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<PeersFile, A::Error> {
        let mut nodes = SortedMap::new();
        while let Some(name) = map.next_key::<String>()? {
            if nodes.len() == NODES_MAX {
                return Err(A::Error::custom(format!(
                    "it names more than {NODES_MAX} nodes"
                )));
            }
            check_name(&name).map_err(A::Error::custom)?;
            let Entry(address) = map.next_value()?;
            if nodes.insert(name.clone(), address).is_some() {
                return Err(A::Error::custom(format!("'{name}' is listed twice")));
            }
        }
        let file = PeersFile { nodes };
        match file.duplicate_id() {
            Some(id) => Err(A::Error::custom(format!("node {id} is listed twice"))),
            None if file.nodes.is_empty() => Err(A::Error::custom("it names no node")),
            None => Ok(file),
        }
    }
}

/// One node's address in the file: `["host", port]`, or `"host:port"`.
struct Entry(PeerAddress);

impl<'de> Deserialize<'de> for Entry {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let written = Box::<RawValue>::deserialize(deserializer)?;
        if written.get().len() > ENTRY_BYTES_MAX {
            let why = format!("an address has at most {ENTRY_BYTES_MAX} bytes");
            return Err(D::Error::custom(why));
        }
        let written: Value = serde_json::from_str(written.get()).map_err(D::Error::custom)?;
        address(&written)
            .map(Self)
            .ok_or_else(|| D::Error::custom(format!("{written}: write [\"host\", 7946]")))
    }
}

/// Parses an entry. The port may also be a string or a number such as `2.0`, as spreadsheets export it.
fn address(written: &Value) -> Option<PeerAddress> {
    let (host, port) = match written {
        Value::String(text) => return text.parse().ok().filter(|it: &PeerAddress| it.port() > 0),
        Value::Array(parts) => match parts.as_slice() {
            [Value::String(host), port] => (without_brackets(host.trim()), port),
            _ => return None,
        },
        _ => return None,
    };
    let port = match port {
        Value::String(text) => text.trim().parse().ok()?,
        port => port.as_f64().filter(|port| port.fract() == 0.0)?,
    };
    // The cast saturates, and both 0 and `u32::MAX` are rejected.
    let port = Some(port as u32).and_then(|port| u16::try_from(port).ok());
    PeerAddress::new(host, port.filter(|port| *port > 0)?)
}

/// Removes the brackets around an IPv6 address.
pub fn without_brackets(host: &str) -> &str {
    let inner = host.strip_prefix('[').and_then(|it| it.strip_suffix(']'));
    inner.filter(|it| it.contains(':')).unwrap_or(host)
}

pub fn check_name(name: &str) -> Result<(), String> {
    let allowed = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(allowed) {
        return Ok(());
    }
    Err(format!(
        "'{name}' is not a valid name: use 1 to {NAME_BYTES_MAX} letters, digits, '.', '_' or '-'"
    ))
}

/// Returns the known name that equals `name` when case is ignored. Returns `name` itself if there is no such name, or
/// more than one.
pub fn spelling<'a>(name: &'a str, known: impl Iterator<Item = &'a str>) -> &'a str {
    match Vec::from_iter(known.filter(|it| it.eq_ignore_ascii_case(name)))[..] {
        [only] => only,
        _ => name,
    }
}

#[cfg(test)]
mod tests {
    use expect_test::expect;

    use super::*;

    fn file(text: &str) -> PeersFile {
        PeersFile::parse(text).unwrap()
    }

    #[test]
    fn a_node_id_is_the_rank_of_its_name_unless_all_names_are_ids() {
        let by_name = r#"{"B": ["b", 2], "A": ["a", 1], "C10": ["c", 3], "7": ["d", 4]}"#;
        let by_id = r#"{"011": ["b", 2], "000": ["a", 1], "5": ["c", 3]}"#;
        let cases = [
            (by_name, "7", Some((0, "d:4"))),
            (by_name, "A", Some((1, "a:1"))),
            (by_name, "B", Some((2, "b:2"))),
            (by_name, "C10", Some((3, "c:3"))),
            (by_name, "D", None),
            (by_id, "011", Some((3, "b:2"))),
            (by_id, "5", Some((5, "c:3"))),
            (by_id, "3", None),
        ];
        for (text, name, expected) in cases {
            let file = file(text);
            let found = file
                .node(name)
                .map(|(id, address)| (id.0, address.to_string()));
            let expected = expected.map(|(id, address)| (id, address.to_owned()));
            assert_eq!(found, expected, "{name} in {text}");
        }
        assert_eq!(file(by_name).names(), "7, A, B, C10");
        assert_eq!(joined(file(by_id).addresses(), " "), "a:1 b:2 c:3");
    }

    #[test]
    fn case_matters_only_if_it_distinguishes_two_names() {
        let file = file(r#"{"A": ["a", 1], "Bc": ["b", 1], "bC": ["c", 1]}"#);
        let names = ["a", "Bc", "bC", "bc", "d"].map(|name| file.spelling(name));
        assert_eq!(names, ["A", "Bc", "bC", "bc", "d"]);
    }

    #[test]
    fn an_address_may_be_a_string_or_a_pair_of_host_and_port() {
        let text = r#"{"A": ["a", "1"], "B": ["b", 2.0], "C": "c:3", "D": "d", "E": ["::1", 5]}"#;
        let addresses = joined(file(text).addresses(), " ");
        assert_eq!(addresses, "a:1 b:2 c:3 d:7946 [::1]:5");
    }

    #[test]
    fn comments_and_trailing_commas_are_ignored() {
        let plain = file(r#"{"A": ["a", 1], "B": ["::1", 2]}"#);
        let commented = "// It's \"ours\": Z\u{fc}rich\n{\n \"A\": [\"a\", /* peer *\u{fc} **/ 1,], // http://a\n\
             # \"C\": [\"c\", 3],\n \"B\": [\"[::1]\", 2], /* the\n last */\n} // end";
        for line_end in ["\n", "\r\n", "\r"] {
            assert_eq!(file(&commented.replace('\n', line_end)), plain);
        }
    }

    #[test]
    fn an_invalid_file_is_refused_with_a_position() {
        let wrong = [
            "[]",
            "{}",
            r#"{"A": "a:0"}"#,
            r#"{"A": ["a"]}"#,
            r#"{"A": ["a", 1, 2]}"#,
            "{\"A\": [\"a\", 1],\n \"B\": [\"b\", \"x\"]}",
            "{/* one\n two */\n \"B\": [\"b\"]}",
            "{\n\"A\": [\"a\", 1] / the first\n}",
            r#"{"A": ["a", 0]}"#,
            r#"{"A": ["a", 65536]}"#,
            r#"{"A": ["a b", 1]}"#,
            r#"{"A/": ["a", 1]}"#,
            r#"{"A": ["a", 1], "A": ["b", 2]}"#,
            r#"{"011": ["a", 1], "3": ["b", 2]}"#,
            r#"{"A": ["a", 1]"#,
        ];
        let messages = wrong.map(|text| PeersFile::parse(text).unwrap_err() + "\n");
        expect![[r#"
            invalid type: list, expected an object of names to addresses, as in {"A": ["host", 7946]} at line 1 column 0
            it names no node at line 1 column 2
            "a:0": write ["host", 7946] at line 1 column 12
            ["a"]: write ["host", 7946] at line 1 column 12
            ["a",1,2]: write ["host", 7946] at line 1 column 18
            ["b","x"]: write ["host", 7946] at line 2 column 17
            ["b"]: write ["host", 7946] at line 3 column 12
            a comment begins with // or /*, not with a single / as at line 2
            ["a",0]: write ["host", 7946] at line 1 column 15
            ["a",65536]: write ["host", 7946] at line 1 column 19
            ["a b",1]: write ["host", 7946] at line 1 column 17
            'A/' is not a valid name: use 1 to 64 letters, digits, '.', '_' or '-' at line 1 column 5
            'A' is listed twice at line 1 column 30
            node 3 is listed twice at line 1 column 32
            EOF while parsing an object at line 1 column 14
        "#]].assert_eq(&messages.concat());
    }

    #[test]
    fn a_file_has_a_limited_number_of_nodes_and_short_addresses() {
        let read = |nodes: usize, address: &str| {
            let entries = (0..nodes).map(|node| format!(r#""n{node}": {address}"#));
            let text = format!("{{{}}}", entries.collect::<Vec<_>>().join(","));
            PeersFile::parse(&text)
        };
        assert!(read(NODES_MAX, r#""a:1""#).is_ok());
        let refusal = read(NODES_MAX + 1, r#""a:1""#).unwrap_err();
        assert!(refusal.contains("more than 4096 nodes"), "{refusal}");
        let list = format!("[{}0]", "0,".repeat(ENTRY_BYTES_MAX));
        let refusal = read(1, &list).unwrap_err();
        assert!(refusal.contains("an address has at most"), "{refusal}");
    }

    #[test]
    fn the_error_for_a_missing_peers_file_names_the_file() {
        let failure = PeersFile::read(Path::new("/nowhere/peers.json")).unwrap_err();
        let start = "peers file /nowhere/peers.json: ";
        assert!(failure.message.starts_with(start), "{failure}");
        assert_eq!(failure.exit, terminal::exit::Exit::Config);
    }
}
