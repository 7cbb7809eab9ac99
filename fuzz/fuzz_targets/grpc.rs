//! Fuzzes gRPC request bodies. The result must not depend on how the input is split into chunks.

#![no_main]

use door_grpc::testing::read_messages;
use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;

begin_with!(|| {
    let messages: [&[u8]; 3] = [
        b"\x0a\x01t\x12\x01m\x1a\x01k\x22\x06\x0a\x01a\x12\x01b\x28\x01\x30\x05\x3a\x03all",
        b"\x0a\x01t\x12\x021h\x22\x02\0\x01\x2a\x01g\x32\x01c",
        b"\x0a\x01t\x12\x02\x08\x09\x2a\x07cleanup",
    ];
    let framed = messages.map(|it| [&[0, 0, 0, 0, it.len() as u8], it].concat());
    [vec![framed.concat()], framed.into()].concat()
});

fuzz_target!(|input: &[u8]| {
    let whole = in_proportion(input, || read_messages(input, input.len()));
    assert_eq!(read_messages(input, 7), whole);
});
