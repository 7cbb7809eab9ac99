//! Entry points for fuzzing the messages with which a node finds and joins its cluster.

use bytes::Bytes;

use crate::join::id_offer::{IdOffer, IdRequest};
use crate::join::messages::{
    ProbeRequest, ProbeResponse, decode_join, decode_joined, encode_join, encode_joined,
};

/// Decodes one kind of message, and encodes it again.
pub type Reencoder = fn(&[u8]) -> Option<Bytes>;

pub const JOIN_MESSAGES: [Reencoder; 6] = [
    |bytes| Some(ProbeRequest::decode(bytes).ok()?.encode()),
    |bytes| Some(ProbeResponse::decode(bytes).ok()?.encode()),
    |bytes| Some(IdRequest::decode(bytes).ok()?.encode()),
    |bytes| Some(IdOffer::decode(bytes).ok()?.encode()),
    |bytes| Some(encode_join(decode_join(bytes).ok()?)),
    |bytes| Some(encode_joined(&decode_joined(bytes).ok()?)),
];
