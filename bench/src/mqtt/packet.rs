//! The few packets of MQTT 3.1.1 (OASIS Standard, chapter 3) that the clients need. Parsing copies nothing.

use anyhow::{Context as _, Result, bail};

use crate::message;

pub(super) const DISCONNECT: [u8; 2] = [0xe0, 0];
pub(super) const PINGREQ: [u8; 2] = [0xc0, 0];
pub(super) const SUBACK: u8 = 0x90;

/// A packet from the server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Packet {
    /// An accepted connection.
    ConnAck {
        has_session: bool,
    },
    /// A subscription that was granted with QoS 1.
    SubAck,
    /// A delivery with QoS 1, and the number of its message.
    Publish {
        id: u16,
        number: u64,
    },
    PubAck {
        id: u16,
    },
}

/// Returns the first packet and its length, or `None` if it is incomplete. Fails on a refusal or another QoS.
pub(super) fn parse(input: &[u8]) -> Result<Option<(Packet, usize)>> {
    let Some((first, body, length)) = frame(input) else {
        return Ok(None);
    };
    let packet = match (first, body) {
        (0x20, &[flags, 0]) => Packet::ConnAck {
            has_session: flags == 1,
        },
        (SUBACK, [_, _, 1]) => Packet::SubAck,
        // Without and with the DUP flag.
        (0x32 | 0x3a, _) => delivery(body).context("a PUBLISH has no numbered message")?,
        (0x40, &[high, low]) => Packet::PubAck {
            id: u16::from_be_bytes([high, low]),
        },
        _ => bail!("unexpected packet {first:#04x}: {}", body.escape_ascii()),
    };
    Ok(Some((packet, length)))
}

/// Returns a CONNECT without a keep-alive.
pub(super) fn connect(client: &str, is_clean: bool) -> Vec<u8> {
    let mut output = Vec::new();
    let flags = u8::from(is_clean) << 1;
    let header = [0, 4, b'M', b'Q', b'T', b'T', 4, flags, 0, 0];
    let parts = [&header[..], &length_of(client), client.as_bytes()];
    write(&mut output, 0x10, &parts);
    output
}

/// Returns a CONNECT for a clean session, with `name` as client id, user and password.
pub(super) fn log_in(name: &str) -> Vec<u8> {
    let mut output = Vec::new();
    let header = [0, 4, b'M', b'Q', b'T', b'T', 4, 0xc2, 0, 0];
    let field = [&length_of(name)[..], name.as_bytes()].concat();
    write(&mut output, 0x10, &[&header, &field, &field, &field]);
    output
}

pub(super) fn subscribe(output: &mut Vec<u8>, filter: &str, qos: u8) {
    let parts = [&[0, 1][..], &length_of(filter), filter.as_bytes(), &[qos]];
    write(output, 0x82, &parts);
}

pub(super) fn publish(output: &mut Vec<u8>, name: &str, id: u16, payload: &[u8]) {
    let length = length_of(name);
    let id = id.to_be_bytes();
    write(output, 0x32, &[&length, name.as_bytes(), &id, payload]);
}

pub(super) fn retain(output: &mut Vec<u8>, name: &str, id: u16, payload: &[u8]) {
    let length = length_of(name);
    let id = id.to_be_bytes();
    write(output, 0x33, &[&length, name.as_bytes(), &id, payload]);
}

/// Publishes with QoS 0.
pub(super) fn publish_once(output: &mut Vec<u8>, name: &str, payload: &[u8]) {
    write(output, 0x30, &[&length_of(name), name.as_bytes(), payload]);
}

/// Returns the number of the message in a delivery with QoS 0, retained or not.
pub(super) fn number_with_qos_0(packet: &[u8]) -> Option<u64> {
    let (_, body, _) = frame(packet).filter(|(first, ..)| matches!(first, 0x30 | 0x31))?;
    message::number(after_name(body)?)
}

pub(super) fn acknowledge(output: &mut Vec<u8>, id: u16) {
    let [high, low] = id.to_be_bytes();
    output.extend([0x40, 2, high, low]);
}

/// Returns the first byte, the body and the total length of the first packet, if it is complete.
pub(super) fn frame(input: &[u8]) -> Option<(u8, &[u8], usize)> {
    let (&first, rest) = input.split_first()?;
    let mut length = 0;
    for (index, &byte) in rest.iter().take(4).enumerate() {
        length |= usize::from(byte & 0x7f) << (7 * index);
        if byte < 0x80 {
            let start = index + 2;
            let end = index + 2 + length;
            return Some((first, input.get(start..end)?, end));
        }
    }
    None
}

fn delivery(body: &[u8]) -> Option<Packet> {
    let (id, payload) = after_name(body)?.split_first_chunk()?;
    Some(Packet::Publish {
        id: u16::from_be_bytes(*id),
        number: message::number(payload)?,
    })
}

fn after_name(body: &[u8]) -> Option<&[u8]> {
    let (name_length, rest) = body.split_first_chunk()?;
    rest.get(usize::from(u16::from_be_bytes(*name_length))..)
}

fn write(output: &mut Vec<u8>, first: u8, parts: &[&[u8]]) {
    output.push(first);
    let mut length: usize = parts.iter().map(|part| part.len()).sum();
    while length >= 0x80 {
        output.push(length as u8 | 0x80);
        length >>= 7;
    }
    output.push(length as u8);
    for part in parts {
        output.extend_from_slice(part);
    }
}

const fn length_of(text: &str) -> [u8; 2] {
    (text.len() as u16).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::{Packet, parse, publish};
    use crate::message::Messages;

    #[test]
    fn a_publish_is_parsed_once_it_is_complete() {
        for size in [20, 117, 118, 20_000] {
            let mut bytes = Vec::new();
            publish(&mut bytes, "load/1", 258, &Messages::new(size, 7, 1).make());
            let expected = (Packet::Publish { id: 258, number: 7 }, bytes.len());
            assert_eq!(parse(&bytes).unwrap(), Some(expected));
            assert!((0..bytes.len()).all(|end| parse(&bytes[..end]).unwrap().is_none()));
        }
    }

    #[test]
    fn a_refusal_or_a_lower_qos_is_an_error() {
        for bytes in [
            &[0x20, 2, 0, 3][..],
            &[0x90, 3, 0, 1, 0x80],
            &[0x90, 3, 0, 1, 0],
            b"\x30\x13\0\x01a0000000000000007",
        ] {
            assert!(parse(bytes).is_err(), "{bytes:?}");
        }
    }
}
