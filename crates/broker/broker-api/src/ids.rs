//! Message ids. A record with the header [`ID_HEADER`] is stored once, however often it is published within
//! [`ID_WINDOW`]. An id is scoped to a partition.

use std::time::Duration;

use bytes::Bytes;
use model::{Header, Record};

use crate::error::{ID_BYTES_MAX, PublishError};

/// The record header that holds the message id.
pub const ID_HEADER: &str = "hark-id";
/// The minimum time for which a partition remembers an id.
pub const ID_WINDOW: Duration = Duration::from_secs(5 * 60);

/// Sets the record's id to `id`, if that is given, and validates the record's id. Fails if the record has another id.
pub fn set_id(record: &mut Record, id: Option<Bytes>) -> Result<(), PublishError> {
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
    match (1..=ID_BYTES_MAX).contains(&size) && ids.next().is_none() {
        true => Ok(true),
        false => Err(PublishError::InvalidId),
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
