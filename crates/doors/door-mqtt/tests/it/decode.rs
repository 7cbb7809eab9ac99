//! The decoder accepts valid packets, refuses others, and never panics.

use door_mqtt::decode_stream;
use proptest::collection::vec;
use proptest::prelude::*;

const CONNECTS: [&[u8]; 3] = [
    b"\x10\x0f\0\x06MQIsdp\x03\x02\0\0\0\x01a",
    b"\x10\x14\0\x04MQTT\x84\x06\0\0\0\x01a\0\x01w\0\x02hi",
    b"\x10\x18\0\x04MQTT\x05\x04\0\0\0\0\0\x05\x02\0\0\0\0\0\x01w\0\0",
];

#[test]
fn the_checks_beside_the_codec_accept_and_refuse() {
    let rows: [(usize, &[u8], bool); 9] = [
        (0, b"\x8a\x06\0\x01\0\x01a\x01", true),
        (1, b"\x8a\x06\0\x01\0\x01a\x01", false),
        (1, b"\x82\x06\0\x01\0\x01a\x05", false),
        (1, b"\xc0\x80\0", true),
        (2, b"\xc0\x80\0", false),
        (1, b"\xc0\x01\0", false),
        (2, b"\x30\x0b\0\x01a\x07\x01\x01\x02\0\0\0\0", true),
        (2, b"\x30\x08\0\x01a\x04\x03\0\x01\0", false),
        (2, b"\xe0\x07\0\x05\x11\0\0\0\x01", false),
    ];
    for (connect, packet, is_valid) in rows {
        let count = decode_stream(&[CONNECTS[connect], packet].concat());
        assert_eq!(count, 1 + usize::from(is_valid), "{connect} {packet:02x?}");
    }
}

#[test]
fn a_client_id_may_be_a_hash_but_no_token() {
    let token = "hark_Zk3vQ9xW1rT7bN5mL0pYc8HdJ2sGfA6uEoK4iXwVqRz";
    for (id, is_valid) in [(&*"7e".repeat(32), true), (&format!("pump:{token}"), false)] {
        let head = [
            &[0x10, 12 + id.len() as u8],
            &b"\0\x04MQTT\x04\x02\0\0\0"[..],
            &[id.len() as u8],
        ];
        let connect = [&head.concat(), id.as_bytes()].concat();
        assert_eq!(decode_stream(&connect), usize::from(is_valid), "{id}");
    }
}

proptest! {
    #[test]
    fn no_packet_panics(connect in 0..3_usize, first: u8, body in vec(prop_oneof![0..4_u8, any::<u8>()], 0..24)) {
        let packet = [&[first, body.len() as u8][..], &body].concat();
        prop_assert!(decode_stream(&[CONNECTS[connect], &packet].concat()) >= 1);
        let head = &CONNECTS[connect][2..9];
        prop_assert!(decode_stream(&[&[0x10, 7 + body.len() as u8], head, &body].concat()) <= 1);
    }
}
