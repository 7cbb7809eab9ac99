//! SaslHandshake, versions 0 and 1. After version 0, the SASL messages come without a Kafka header.
//!
//! Unlike in Kafka, every port accepts clients with and without SASL, and a client may use another mechanism when it
//! reauthenticates.

use std::future::{Ready, ready};

use kafka_protocol::messages::{SaslHandshakeRequest, SaslHandshakeResponse};
use kafka_protocol::protocol::StrBytes;

use crate::session::{Context, Mechanism};

pub(super) fn handle(cx: &Context, request: SaslHandshakeRequest) -> Ready<SaslHandshakeResponse> {
    let started = cx.session.start_sasl(&request.mechanism, cx.version == 0);
    let names = Mechanism::ALL.map(|it| StrBytes::from_static_str(it.name()));
    let response = SaslHandshakeResponse::default()
        .with_error_code(started.err().map_or(0, |error| error.code.code()))
        .with_mechanisms(names.into());
    ready(response)
}
