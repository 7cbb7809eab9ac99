//! Fuzzes the packets of one MQTT connection, in all versions. More input must not invalidate earlier packets.

#![no_main]

use door_mqtt::decode_stream;
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;

const CONNECT_3_1: &[u8] = b"\x10\x0f\0\x06MQIsdp\x03\x02\0\0\0\x01a";
/// From a bridge, with a will.
const CONNECT_3_1_1: &[u8] = b"\x10\x14\0\x04MQTT\x84\x06\0\0\0\x01a\0\x01w\0\x02hi";
const CONNECT_5: &[u8] = b"\x10\x18\0\x04MQTT\x05\x04\0\0\0\0\0\x05\x02\0\0\0\0\0\x01w\0\0";
/// PUBACK, PUBREC, PUBREL, PUBCOMP and PINGREQ.
const COMMON: &[u8] = b"\x40\x02\0\x01\x50\x02\0\x01\x62\x02\0\x01\x70\x02\0\x01\xc0\0";
/// PUBLISH, SUBSCRIBE, UNSUBSCRIBE and DISCONNECT.
const PACKETS_3: [&[u8]; 4] = [
    b"\x35\x07\0\x01a\0\x01hi",
    b"\x82\x08\0\x02\0\x03a/#\x01",
    b"\xa2\x07\0\x03\0\x03a/#",
    b"\xe0\0",
];
/// The same, with an alias, a user property, a subscription identifier and a share.
const PACKETS_5: [&[u8]; 4] = [
    b"\x32\x12\0\x01a\0\x01\x0a\x23\0\x01\x26\0\x01k\0\x01vhi",
    b"\x82\x12\0\x02\x02\x0b\x07\0\x0a$share/g/+\x01",
    b"\xa2\x08\0\x03\0\0\x03a/#",
    b"\xe0\x07\x04\x05\x11\0\0\0\0",
];

begin_with!(|| {
    let connections = [
        (CONNECT_3_1, PACKETS_3),
        (CONNECT_3_1_1, PACKETS_3),
        (CONNECT_5, PACKETS_5),
    ];
    let streams =
        connections.map(|(connect, packets)| [connect, COMMON, &packets.concat()].concat());
    streams.into()
});

fuzz_target!(|input: &[u8]| {
    let count = in_proportion(input, || decode_stream(input));
    assert!(decode_stream(&input[..input.len() / 2]) <= count);
});
