//! Marks a retained value with the connection that published it, so that a will can tell whether it may replace that
//! value.

use alloc::format;
use alloc::string::{String, ToString as _};

use model::limits::RECORD_HEADERS_MAX;
use model::{Header, Record, Timestamp};

use crate::{ConnectionId, SessionHeader, publisher_of};

const WILL_OF: &[u8] = b"mqtt-will-of";
const CONNECTED_AT: &[u8] = b"mqtt-connected-at";

/// A connection that has a retained will. It marks the retained values that the connection publishes under the will's
/// name.
#[derive(Debug, Clone, Copy)]
pub struct WillGuard {
    connection: ConnectionId,
    connected_at: Timestamp,
}

impl WillGuard {
    pub const fn of(header: &SessionHeader) -> Self {
        Self {
            connection: header.connection,
            connected_at: header.connected_at,
        }
    }

    pub fn mark(self, record: &mut Record) {
        record.headers.push(Header {
            name: WILL_OF.into(),
            value: Some(self.text().into()),
        });

        // Leave room for one more header, which names the record's user and is added later.
        if record.headers.len() + 2 <= RECORD_HEADERS_MAX {
            record.headers.push(Header {
                name: CONNECTED_AT.into(),
                value: Some(self.connected_at.as_millis().to_string().into()),
            });
        }
    }

    pub fn has_marked(self, record: &Record) -> bool {
        value_of(record, WILL_OF) == Some(self.text().as_bytes())
    }

    /// Returns true if another connection has marked this value, so that the will must not replace it.
    ///
    /// An earlier connection of the same `client` does not count, because a stalled node can store that connection's
    /// value at any later time.
    pub fn is_succeeded_by(self, record: &Record, client: &str) -> bool {
        if value_of(record, WILL_OF).is_none() || self.has_marked(record) {
            return false;
        }
        let is_own = publisher_of(record) == Some(client.as_bytes());
        let is_earlier = connected_at(record).is_some_and(|it| it < self.connected_at);
        !(is_own && is_earlier)
    }

    fn text(self) -> String {
        format!("{:x}", self.connection.seed())
    }
}

/// Returns the connect time in a value's mark. It is missing if release 0.4.0 marked the value, or if the record had no
/// room for the header.
fn connected_at(record: &Record) -> Option<Timestamp> {
    let text = str::from_utf8(value_of(record, CONNECTED_AT)?).ok()?;
    Timestamp::from_millis(text.parse().ok()?)
}

fn value_of<'a>(record: &'a Record, name: &[u8]) -> Option<&'a [u8]> {
    let header = record.headers.iter().find(|it| it.name == name);
    header?.value.as_deref()
}
