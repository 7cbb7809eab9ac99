//! Connects, disconnects and refusals as records. `docs/mqtt-monitoring.md` describes their keys and fields.

use alloc::format;
use alloc::string::{String, ToString as _};
use alloc::sync::Arc;
use core::fmt::{Display, Write as _};
use core::net::SocketAddr;

use model::{NodeId, Record, Timestamp};
use wire::mqtt::is_disallowed;

use super::{Endpoint, Reason};
use crate::ClientId;

/// The maximum number of bytes of a client id that appear in a key. The rest is replaced by a hash, so that the key
/// stays a valid MQTT name.
const KEY_ID_BYTES_MAX: usize = 1024;

/// The beginning or the end of a connection.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Event {
    pub client: ClientId,
    pub user: Option<Arc<str>>,
    pub node: NodeId,
    pub connected_at: Timestamp,
    pub endpoint: Option<Endpoint>,
    pub time: Timestamp,
    /// `None` for a connect.
    pub reason: Option<Reason>,
    /// True if the event may have been published before.
    pub is_repeated: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusedPacket {
    Connect,
    Subscribe,
    Publish,
    /// The HTTP request that precedes CONNECT.
    WebSocket,
}

#[derive(Debug, Clone, Copy)]
pub struct RefusalEvent<'a> {
    pub packet: RefusedPacket,
    pub reason: Reason,
    /// The client id. Before the login has succeeded, the client id and the user are unverified.
    pub client: Option<&'a str>,
    pub user: Option<&'a str>,
    pub address: Option<SocketAddr>,
    /// The name of a refused publish.
    pub name: Option<&'a str>,
    pub why: &'a str,
}

/// A JSON object without its closing brace.
struct JsonObjectBuilder(String);

impl Event {
    pub fn to_record(&self) -> Record {
        let kind = self.reason.map_or("connected", |_| "disconnected");
        let mut json = JsonObjectBuilder::new(kind, self.node, self.time);
        let address = self.endpoint.and_then(|it| it.address);
        json.client(Some(&self.client), self.user.as_deref(), address);
        json.text("protocol", self.endpoint.map(|it| it.protocol.as_str()));
        match self.endpoint {
            Some(it) => json.literal("keep_alive_seconds", &it.keep_alive_seconds),
            None => json.text("keep_alive_seconds", None),
        }
        json.literal("connected_at", &self.connected_at.as_millis());
        json.text("reason", self.reason.map(Reason::as_str));
        json.literal("repeated", &self.is_repeated);
        json.into_record("connection", &self.client)
    }

    /// Returns the approximate size in memory.
    pub fn size(&self) -> usize {
        size_of::<Self>() + self.client.len() + self.user.as_ref().map_or(0, |it| it.len())
    }
}

impl RefusedPacket {
    /// All variants, in the order of declaration.
    pub const ALL: [Self; 4] = [
        Self::Connect,
        Self::Subscribe,
        Self::Publish,
        Self::WebSocket,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Connect => "connect",
            Self::Subscribe => "subscribe",
            Self::Publish => "publish",
            Self::WebSocket => "websocket",
        }
    }
}

impl RefusalEvent<'_> {
    /// Returns the refusal as a record. Its key differs from that of the client's connection events, which an
    /// unauthenticated client must not be able to overwrite.
    pub fn to_record(&self, node: NodeId, time: Timestamp) -> Record {
        let mut json = JsonObjectBuilder::new("refused", node, time);
        json.client(self.client, self.user, self.address);
        json.text("packet", Some(self.packet.as_str()));
        json.text("name", self.name);
        json.text("reason", Some(self.reason.as_str()));
        json.text("why", Some(self.why));
        json.into_record("refusal", self.client.unwrap_or_default())
    }
}

impl JsonObjectBuilder {
    fn new(kind: &str, node: NodeId, time: Timestamp) -> Self {
        let mut json = Self(format!("{{\"event\":\"{kind}\""));
        json.literal("time", &time.as_millis());
        json.literal("node", &node.0);
        json
    }

    fn client(&mut self, id: Option<&str>, user: Option<&str>, address: Option<SocketAddr>) {
        self.text("client_id", id);
        self.text("user", user.filter(|it| !it.is_empty()));
        self.text("address", address.map(|it| it.to_string()).as_deref());
    }

    fn literal(&mut self, field: &str, value: &dyn Display) {
        let _ = write!(self.0, ",\"{field}\":{value}");
    }

    fn text(&mut self, field: &str, value: Option<&str>) {
        let Some(value) = value else {
            return self.literal(field, &"null");
        };
        self.literal(field, &'"');
        for character in value.chars() {
            let _ = match character {
                '"' | '\\' => write!(self.0, "\\{character}"),
                _ if character.is_control() => write!(self.0, "\\u{:04x}", u32::from(character)),
                _ => self.0.write_char(character),
            };
        }
        self.0.push('"');
    }

    fn into_record(mut self, kind: &str, client: &str) -> Record {
        self.0.push('}');
        Record {
            key: Some(key(kind, client).into()),
            value: Some(self.0.into()),
            ..Record::default()
        }
    }
}

/// Returns an MQTT name whose last level is the client id. Characters that are not allowed in a level are
/// percent-encoded.
fn key(kind: &str, client: &str) -> String {
    let mut key = format!("$SYS/events/{kind}/");
    let (shown, rest) = client.split_at(client.floor_char_boundary(KEY_ID_BYTES_MAX));
    for character in shown.chars() {
        if matches!(character, '%' | '/' | '+' | '#') || is_disallowed(character) {
            for byte in character.encode_utf8(&mut [0; 4]).bytes() {
                let _ = write!(key, "%{byte:02X}");
            }
        } else {
            key.push(character);
        }
    }
    if !rest.is_empty() {
        let _ = write!(key, "%%{:08x}", wire::murmur2(rest.as_bytes()));
    }
    key
}
