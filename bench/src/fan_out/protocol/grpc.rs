//! One `Subscribe` call on an HTTP/2 connection (RFC 9113). Response headers are not decoded.

use anyhow::{Context as _, Result, bail, ensure};
use grpc_api::SubscribeRequest;
use tonic_prost::prost::Message as _;
use tonic_prost::prost::encoding::{WireType, decode_key, decode_varint};

use super::{Output, Reassembly, excerpt};
use crate::hark::TOPIC;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

const CONNECTION: u32 = 0;
const STREAM: u32 = 1;
const SETTINGS_INITIAL_WINDOW_SIZE: [u8; 2] = [0, 4];
/// Larger than the socket buffers, so that only TCP limits the server, as with the other protocols.
const WINDOW_BYTES: u32 = 16 << 20;

/// The field numbers of `SubscribeResponse.records` and `Record.message`.
const RECORDS_FIELD: u32 = 1;
const MESSAGE_FIELD: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct Call {
    responses: Reassembly,
    /// Bytes received since the last window update.
    consumed: u32,
}

/// Returns the connection preface and the complete request.
pub(super) fn request() -> Vec<u8> {
    let mut headers = Vec::new();
    for (name, value) in [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", "/hark.v1.Hark/Subscribe"),
        (":authority", "localhost"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ] {
        // A literal field without indexing (RFC 7541, section 6.2.2).
        headers.extend([0, name.len() as u8].into_iter().chain(name.bytes()));
        headers.extend([value.len() as u8].into_iter().chain(value.bytes()));
    }
    let request = SubscribeRequest {
        topic: TOPIC.to_owned(),
        start: "latest".to_owned(),
        ..SubscribeRequest::default()
    };
    let window = WINDOW_BYTES.to_be_bytes();
    let settings = [&SETTINGS_INITIAL_WINDOW_SIZE[..], &window].concat();
    [
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec(),
        frame(SETTINGS, 0, CONNECTION, &settings),
        frame(WINDOW_UPDATE, 0, CONNECTION, &window),
        frame(HEADERS, END_HEADERS, STREAM, &headers),
        frame(DATA, END_STREAM, STREAM, &prefix(&request.encode_to_vec())),
    ]
    .concat()
}

impl Call {
    /// Parses one frame.
    pub(super) fn parse(&mut self, input: &[u8], output: &mut Output) -> Result<Option<usize>> {
        let Some((&[a, b, c, kind, flags, ..], rest)) = input.split_first_chunk::<9>() else {
            return Ok(None);
        };
        let length = u32::from_be_bytes([0, a, b, c]);
        let Some((payload, rest)) = rest.split_at_checked(length as usize) else {
            return Ok(None);
        };
        match kind {
            DATA => {
                self.responses.feed(payload, |it| response(it, output))?;
                self.consume(length, output);
            }
            HEADERS => ensure!(flags & END_STREAM == 0, "the call has ended"),
            SETTINGS if flags & ACK == 0 => output.reply.extend(frame(kind, ACK, CONNECTION, &[])),
            PING if flags & ACK == 0 => output.reply.extend(frame(kind, ACK, CONNECTION, payload)),
            RST_STREAM | GOAWAY => bail!("the call was reset: {}", excerpt(payload)),
            _ => {}
        }
        Ok(Some(input.len() - rest.len()))
    }

    /// Reopens the flow control windows once a quarter is used.
    fn consume(&mut self, length: u32, output: &mut Output) {
        self.consumed += length;
        if self.consumed >= WINDOW_BYTES / 4 {
            let increment = std::mem::take(&mut self.consumed).to_be_bytes();
            let updates = [CONNECTION, STREAM].map(|id| frame(WINDOW_UPDATE, 0, id, &increment));
            output.reply.extend(updates.concat());
        }
    }
}

/// Parses one length-prefixed `SubscribeResponse`.
fn response(input: &[u8], output: &mut Output) -> Result<Option<usize>> {
    let Some((&[_, a, b, c, d], rest)) = input.split_first_chunk() else {
        return Ok(None);
    };
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    let Some((mut fields, rest)) = rest.split_at_checked(length) else {
        return Ok(None);
    };
    output.is_subscribed = true;
    while let Some(mut record) = next_field(&mut fields, RECORDS_FIELD)? {
        let message = next_field(&mut record, MESSAGE_FIELD)?;
        output.deliver(message.context("a record has no message")?)?;
    }
    Ok(Some(input.len() - rest.len()))
}

/// Advances past the next length-delimited field with number `wanted`, and returns its contents.
fn next_field<'a>(fields: &mut &'a [u8], wanted: u32) -> Result<Option<&'a [u8]>> {
    while !fields.is_empty() {
        let (number, wire_type) = decode_key(fields)?;
        let value = decode_varint(fields)?;
        match wire_type {
            WireType::Varint => {}
            WireType::LengthDelimited => {
                let contents = fields.split_off(..usize::try_from(value)?);
                let contents = contents.context("a field is truncated")?;
                if number == wanted {
                    return Ok(Some(contents));
                }
            }
            other => bail!("field {number} has the unexpected type {other:?}"),
        }
    }
    Ok(None)
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let [_, a, b, c] = (payload.len() as u32).to_be_bytes();
    [&[a, b, c, kind, flags][..], &stream.to_be_bytes(), payload].concat()
}

/// Adds gRPC's prefix to an uncompressed message.
fn prefix(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

#[cfg(test)]
mod tests {
    use grpc_api::{Record, SubscribeResponse};

    use super::super::check;
    use super::*;
    use crate::message::Messages;
    use crate::run::Kind;

    #[test]
    fn a_response_may_span_frames() {
        let record = |offset| Record {
            offset,
            timestamp: 1 << 40,
            message: Some(Messages::new(100, offset, 1).make()),
            ..Record::default()
        };
        let response = SubscribeResponse {
            records: vec![record(7), record(8)],
            cursor: "AQAB".to_owned(),
            ..SubscribeResponse::default()
        };
        let response = prefix(&response.encode_to_vec());
        let input = [
            frame(SETTINGS, 0, CONNECTION, &[]),
            frame(HEADERS, END_HEADERS, STREAM, &[0x88]),
            frame(DATA, 0, STREAM, &response[..30]),
            frame(PING, 0, CONNECTION, b"12345678"),
            frame(DATA, 0, STREAM, &response[30..]),
        ];
        let reply = [
            frame(SETTINGS, ACK, CONNECTION, &[]),
            frame(PING, ACK, CONNECTION, b"12345678"),
        ];
        let input = input.concat();
        let reply = reply.concat();
        check(Kind::HarkGrpc, &input, Some((&[7, 8], &reply)));
        let trailers = frame(HEADERS, END_HEADERS | END_STREAM, STREAM, &[]);
        check(Kind::HarkGrpc, &trailers, None);
    }

    #[test]
    fn both_windows_are_reopened_by_the_consumed_bytes() {
        let mut call = Call::default();
        let mut output = Output::default();
        for _ in 0..3 {
            call.consume(WINDOW_BYTES / 8, &mut output);
        }
        let increment = (WINDOW_BYTES / 4).to_be_bytes();
        let updates = [CONNECTION, STREAM].map(|id| frame(WINDOW_UPDATE, 0, id, &increment));
        assert_eq!(output.reply, updates.concat());
    }
}
