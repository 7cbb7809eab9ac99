//! The wire format of relayed calls. Integers are big-endian.
//!
//! | service | body |
//! |---|---|
//! | Relay | target node `u16`, service `u8`, timeout in ms `u32`, the request |
//! | Passed | the caller's identity as in a hello (`storage` to `earlier boots`), service `u8`, the request |
//!
//! Both responses start with a `u8` code. 0 is followed by the service's response. 1 (not delivered) and 2 (delivery
//! unknown) are followed by the reason.

use std::time::Duration;

use bytes::{Buf, Bytes};
use catalog::PeerIdentity;
use model::NodeId;

use crate::Service;
use crate::error::{CallError, DeliveryState};
use crate::protocol::{Reader, Writer};

/// A call on its first hop, from the caller to the relay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RelayRequest {
    pub to: NodeId,
    pub service: Service,
    pub timeout: Duration,
    pub body: Bytes,
}

/// A call on its second hop, from the relay to the target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForwardedCall {
    /// The original caller, as authenticated by the relay.
    pub from: PeerIdentity,
    pub service: Service,
    pub body: Bytes,
}

/// Returns whether a service may be relayed. Only services between members may be, and a relayed call is never relayed
/// a second time.
fn is_relayable(service: Service) -> bool {
    matches!(
        service,
        Service::Control | Service::Broker | Service::Bulk | Service::MemberSync | Service::Ping
    )
}

impl RelayRequest {
    pub fn encode(&self) -> Bytes {
        let millis = u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX);
        let mut to = Writer::with_capacity(7 + self.body.len());
        to.put(&self.to).u8(self.service as u8).put(&millis);
        to.raw(&self.body).finish().into()
    }

    pub fn decode(bytes: Bytes) -> Option<Self> {
        let mut from = Reader::shared(&bytes);
        Some(Self {
            to: from.get().ok()?,
            service: Service::from_number(from.u8().ok()?).filter(|it| is_relayable(*it))?,
            timeout: Duration::from_millis(from.get::<u32>().ok()?.into()),
            body: from.rest(),
        })
    }
}

impl ForwardedCall {
    pub fn encode(&self) -> Bytes {
        let mut to = Writer::with_capacity(128 + self.body.len());
        to.put(&self.from).u8(self.service as u8);
        to.raw(&self.body).finish().into()
    }

    pub fn decode(bytes: Bytes) -> Option<Self> {
        let mut from = Reader::shared(&bytes);
        Some(Self {
            // Only members' calls are relayed, so the cluster id and node id are always present.
            from: from.get().ok()?,
            service: Service::from_number(from.u8().ok()?).filter(|it| is_relayable(*it))?,
            body: from.rest(),
        })
    }
}

pub(super) fn encode_response(answer: &Bytes) -> Bytes {
    [&[0], &answer[..]].concat().into()
}

pub(super) fn encode_failure(delivery: DeliveryState, why: &str) -> Bytes {
    let code = match delivery {
        DeliveryState::NotSent => 1,
        DeliveryState::Unknown => 2,
    };
    [&[code], why.as_bytes()].concat().into()
}

pub(super) fn decode_response(
    relay: NodeId,
    to: NodeId,
    mut answer: Bytes,
) -> Result<Bytes, CallError> {
    let code = answer.try_get_u8();
    let why = || String::from_utf8_lossy(&answer).into_owned();
    match code {
        Ok(0) => Ok(answer),
        Ok(1) => Err(CallError::Unreachable {
            address: format!("node {to} through node {relay}"),
            reason: why(),
        }),
        _ => Err(CallError::Lost {
            reason: format!("node {relay} asked node {to}: {}", why()),
            delivery: DeliveryState::Unknown,
        }),
    }
}

#[cfg(test)]
mod tests {
    use model::{BootId, ClusterId, Incarnation, StorageId};

    use super::*;

    #[test]
    fn relayed_calls_round_trip() {
        let from = PeerIdentity {
            cluster: Some(ClusterId::from_bytes([1; 16])),
            id: Some(NodeId(7)),
            storage: StorageId::from_bytes([2; 16]),
            boot: BootId::from_bytes([3; 16]),
            known_boots: vec![BootId::from_bytes([4; 16])],
            incarnation: Incarnation(5),
        };
        for service in Service::ALL {
            let body = Bytes::from_static(b"words");
            let timeout = Duration::from_millis(1500);
            let relayed = RelayRequest {
                to: NodeId(300),
                service,
                timeout,
                body: body.clone(),
            };
            let passed = ForwardedCall {
                from: from.clone(),
                service,
                body,
            };
            let can_pass = is_relayable(service);
            let read = RelayRequest::decode(relayed.encode());
            assert_eq!(read, can_pass.then_some(relayed), "{service:?}");
            let bytes = passed.encode();
            assert_eq!(
                ForwardedCall::decode(bytes.clone()),
                can_pass.then_some(passed)
            );
            for length in 0..76 {
                assert_eq!(ForwardedCall::decode(bytes.slice(..length)), None);
            }
        }
    }

    #[test]
    fn released_bytes_keep_their_meaning() {
        test_support::check_golden("relay", |kind, bytes| {
            let read = match kind {
                "relayed" => {
                    RelayRequest::decode(bytes.into()).map(|it| (it.encode(), format!("{it:?}")))
                }
                _ => ForwardedCall::decode(bytes.into()).map(|it| (it.encode(), format!("{it:?}"))),
            };
            read.unwrap()
        });
    }
}
