//! Message ids. A record with the header [`ID_HEADER`] is stored once, however often it is published within
//! [`ID_WINDOW`]. An id is scoped to a partition.

use std::time::Duration;

use bytes::Bytes;
use model::{Header, Record};

use crate::error::{ID_BYTES_MAX, PublishError};

/// The record header that holds the message id.
pub const ID_HEADER: &str = "hark-id";
/// The record header that names the HTTP header from which the id was taken.
pub const ID_SOURCE_HEADER: &str = "hark-id-header";
/// The minimum time for which a partition remembers an id.
pub const ID_WINDOW: Duration = Duration::from_secs(5 * 60);
/// The start of the ids that a node gives to delayed messages. 32 hexadecimal digits follow.
pub const GENERATED_ID_PREFIX: &str = "hark-";

/// Sets the id of a client's record to `id`, if that is given, and validates it. Fails if the record has another id.
///
/// An id header that a node has generated is removed. The client has copied it from a delivered message, and keeping it would
/// make the new message count as a duplicate.
pub fn set_id(record: &mut Record, id: Option<Bytes>) -> Result<(), PublishError> {
    let is_copied = |it: &Header| is_id(it) && it.value.as_deref().is_some_and(is_generated_id);
    record.headers.retain(|it| !is_copied(it));
    if id.is_some() && id_of(record) != id.as_ref() {
        record.headers.push(Header {
            name: Bytes::from_static(ID_HEADER.as_bytes()),
            value: id,
        });
    }
    check_id(record).map(drop)
}

/// Returns true if the record has an id. Fails for an invalid id, and for more than one.
pub fn check_id(record: &Record) -> Result<bool, PublishError> {
    let mut ids = record.headers.iter().filter(|header| is_id(header));
    let Some(first) = ids.next() else {
        return Ok(false);
    };
    let size = first.value.as_ref().map_or(0, Bytes::len);
    if (1..=ID_BYTES_MAX).contains(&size) && ids.next().is_none() {
        Ok(true)
    } else {
        Err(PublishError::InvalidId)
    }
}

/// Returns true if the record has an id header, valid or not.
pub fn has_id(record: &Record) -> bool {
    record.headers.iter().any(is_id)
}

pub fn id_of(record: &Record) -> Option<&Bytes> {
    record.headers.iter().find(|it| is_id(it))?.value.as_ref()
}

pub fn is_id(header: &Header) -> bool {
    header.name == ID_HEADER.as_bytes()
}

/// Returns true for the headers of W3C Trace Context. A retry has its own, so they are no part of a message's content.
pub fn is_trace_context(header: &Header) -> bool {
    matches!(&*header.name, b"traceparent" | b"tracestate")
}

/// Returns true if the id was taken from an HTTP header. Such an id alone identifies the message, whatever its content,
/// because a webhook's sender signs each attempt anew and may change its body.
pub fn has_foreign_id(record: &Record) -> bool {
    record.headers.iter().any(|it| it.name == ID_SOURCE_HEADER)
}

pub fn is_generated_id(id: &[u8]) -> bool {
    let digits = id.strip_prefix(GENERATED_ID_PREFIX.as_bytes());
    digits.is_some_and(|it| it.len() == 32 && it.iter().all(u8::is_ascii_hexdigit))
}
