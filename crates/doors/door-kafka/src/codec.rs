//! Decodes requests within a memory budget, and encodes responses without copying their records.
//!
//! A decoded request can be 50 times as large as its bytes, so decoding stops after a given number of fields.

use std::ops::Range;

use bytes::{Buf, BufMut as _, Bytes};
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::buf::{ByteBuf, NotEnoughBytesError};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, SegmentedBuf};
use listener::Budget;
use memory::Reservation;

use crate::error::CloseReason;
use crate::limits::REQUEST_FIELDS_MAX;

/// An upper estimate of the memory that a decoded field takes.
const FIELD_BYTES: usize = 64;
/// Requests with up to this many fields need no memory reservation in addition to the one for their frame.
const UNCOUNTED_FIELDS: usize = listener::UNCOUNTED_BYTES / FIELD_BYTES;
/// The size of the largest field of fixed size, a UUID.
const FIXED_FIELD_BYTES_MAX: usize = 16;

/// The requests whose bodies have binary fields. The decoders read such fields in the same way as strings.
const WITH_BINARY_FIELDS: [ApiKey; 5] = [
    ApiKey::Produce,
    ApiKey::JoinGroup,
    ApiKey::SyncGroup,
    ApiKey::SaslAuthenticate,
    ApiKey::AlterUserScramCredentials,
];

/// The bytes of one request, without the length prefix, and their memory reservation.
#[derive(Debug)]
pub struct Frame {
    pub(crate) bytes: Bytes,
    pub memory: Reservation,
}

/// The first fields of a request header, which are the same in all versions.
#[derive(Debug, Clone, Copy)]
pub struct HeaderPrefix {
    pub(crate) key: i16,
    pub version: i16,
    pub correlation_id: i32,
}

#[derive(Debug)]
pub struct DecodedRequest<R> {
    pub header: RequestHeader,
    pub request: R,
    fields: usize,
}

impl HeaderPrefix {
    pub(crate) fn parse(mut frame: &[u8]) -> Result<Self, CloseReason> {
        let mut parse = || {
            Some(Self {
                key: frame.try_get_i16().ok()?,
                version: frame.try_get_i16().ok()?,
                correlation_id: frame.try_get_i32().ok()?,
            })
        };
        parse().ok_or(CloseReason::ShortHeader)
    }
}

impl Frame {
    /// Decodes the request, and grows the reservation to cover the result.
    pub async fn decode<R: Decodable + HeaderVersion>(
        &mut self,
        api: &'static str,
        version: i16,
        budget: &Budget,
    ) -> Result<DecodedRequest<R>, CloseReason> {
        let malformed = |why| CloseReason::Malformed { api, version, why };
        let length = self.bytes.len();
        match decode(&self.bytes, version, UNCOUNTED_FIELDS) {
            Err(_) if length > UNCOUNTED_FIELDS => {}
            decoded => return decoded.map_err(malformed),
        }
        // The request may have too many fields, so reserve memory and decode it again. A field takes at least one byte,
        // so there are at most `length` fields.
        let fields = REQUEST_FIELDS_MAX.min(length);
        budget
            .grow(&mut self.memory, length + fields * FIELD_BYTES)
            .await?;
        let decoded = decode(&self.bytes, version, fields).map_err(malformed)?;
        self.memory.shrink_to(length + decoded.fields * FIELD_BYTES);
        Ok(decoded)
    }
}

/// Decodes a header and a request. Like Kafka, ignores bytes after the request.
pub fn decode<R: Decodable + HeaderVersion>(
    frame: &Bytes,
    version: i16,
    fields_max: usize,
) -> Result<DecodedRequest<R>, String> {
    let mut fields = FieldLimitedBuf {
        bytes: frame.clone(),
        left: fields_max,
        is_text: true,
    };
    let header = RequestHeader::decode(&mut fields, R::header_version(version));
    let header = header.map_err(|error| error.to_string())?;
    fields.is_text = !WITH_BINARY_FIELDS
        .iter()
        .any(|it| *it as i16 == header.request_api_key);
    let request = R::decode(&mut fields, version).map_err(|error| error.to_string())?;
    Ok(DecodedRequest {
        header,
        request,
        fields: fields_max - fields.left,
    })
}

/// Encodes a response with its length and header.
pub fn encode<R: Encodable + HeaderVersion>(
    response: &R,
    version: i16,
    correlation_id: i32,
) -> Result<SegmentedBuf, CloseReason> {
    let body =
        |frame: &mut SegmentedBuf| response.encode(frame, version).map_err(|it| it.to_string());
    let frame = encode_frame(correlation_id, R::header_version(version), &body);
    frame.map_err(CloseReason::Unencodable)
}

/// Writes the length prefix, the header and the body of a response. It has no type parameter, so that it is compiled
/// once for all APIs.
fn encode_frame(
    correlation_id: i32,
    header_version: i16,
    body: &dyn Fn(&mut SegmentedBuf) -> Result<(), String>,
) -> Result<SegmentedBuf, String> {
    let mut frame = SegmentedBuf::new();
    frame.put_i32(0);
    let header = ResponseHeader::default().with_correlation_id(correlation_id);
    let encoded = header.encode(&mut frame, header_version);
    encoded.map_err(|error| error.to_string())?;
    body(&mut frame)?;
    let length = i32::try_from(frame.remaining() - size_of::<i32>());
    let patched = frame.patch_i32(0, length.map_err(|error| error.to_string())?);
    patched.map_err(|error| error.to_string())?;
    Ok(frame)
}

/// A buffer that limits the number of fields that can be decoded from it: it appears empty after that many reads.
///
/// The decoders compare the length of an array with [`Buf::remaining`] before they allocate it, so the result of that
/// method is capped too. Strings and records are not limited: they are slices of the frame, and may have any length
/// that fits in the frame.
struct FieldLimitedBuf {
    bytes: Bytes,
    left: usize,
    /// True while all variable-length fields are strings. As in Kafka, invalid UTF-8 in strings is replaced.
    is_text: bool,
}

impl Buf for FieldLimitedBuf {
    fn remaining(&self) -> usize {
        match self.left {
            0 => 0,
            left => self.bytes.len().min(left + FIXED_FIELD_BYTES_MAX),
        }
    }

    fn chunk(&self) -> &[u8] {
        self.bytes.get(..self.remaining()).unwrap_or_default()
    }

    fn advance(&mut self, count: usize) {
        self.left = self.left.saturating_sub(1);
        self.bytes.advance(count);
    }
}

impl ByteBuf for FieldLimitedBuf {
    fn peek_bytes(&mut self, range: Range<usize>) -> Bytes {
        self.bytes.slice(range)
    }

    fn get_bytes(&mut self, size: usize) -> Bytes {
        self.bytes.split_to(size)
    }

    fn try_get_bytes(&mut self, size: usize) -> Result<Bytes, NotEnoughBytesError> {
        let bytes = self.bytes.try_get_bytes(size)?;
        // Replacing invalid UTF-8 can triple the size of a string. That memory is charged as the equivalent number of fields.
        let left = self.left.checked_sub(3 * size / FIELD_BYTES);
        Ok(
            match left.filter(|_| self.is_text && str::from_utf8(&bytes).is_err()) {
                Some(left) => {
                    self.left = left;
                    String::from_utf8_lossy(&bytes).into_owned().into()
                }
                None => bytes,
            },
        )
    }
}
