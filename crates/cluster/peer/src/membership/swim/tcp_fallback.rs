//! Sends membership messages over TCP where UDP is blocked.
//!
//! An unanswered ping or announce is sent again as a call over TCP, and the peer's replies come back in the response.
//! Once acks arrive only over TCP, every message is sent over both transports, so that the node notices when UDP works
//! again.

use bytes::Bytes;
use foca::{Header, Message};
use model::{Instant, NodeId};

use super::exchange::{SyncMessage, write};
use super::{Output, Swim};
use crate::membership::MemberId;
use crate::membership::codec::{self, DecodedMessage};

/// After this many consecutive probes have been acked only over TCP, every message is also sent over TCP.
const PROBES_UNTIL_ALL: u8 = 2;
/// After this many consecutive probes have been acked only over TCP, UDP is reported as blocked. Occasional loss is
/// normal.
const PROBES_UNTIL_LOST: u8 = 5;

/// Tracks the transport over which a node's acks arrive.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct TcpFallbackState {
    /// Consecutive probes that were acked only over TCP.
    by_call_only: u8,
    /// The number of the last probe counted.
    counted: Option<u8>,
    /// True if an announce was sent to the node and nothing has arrived from it since.
    announce_pending: bool,
}

/// The messages to return in the response to the call being handled.
#[derive(Debug)]
pub(super) struct Reply {
    to: NodeId,
    messages: Vec<Bytes>,
}

impl TcpFallbackState {
    pub(super) const fn are_datagrams_lost(self) -> bool {
        self.by_call_only >= PROBES_UNTIL_LOST
    }

    const fn need_calls(self) -> bool {
        self.by_call_only >= PROBES_UNTIL_ALL
    }

    fn answered(&mut self, probe: u8, by_call: bool) {
        if !by_call {
            self.by_call_only = 0;
        } else if self.counted != Some(probe) {
            self.by_call_only = self.by_call_only.saturating_add(1);
        }
        self.counted = Some(probe);
    }
}

impl Swim {
    /// Sends a message to a member. If a call from that member is being handled, the message goes into the call's
    /// response. Otherwise it is sent over UDP and, if needed, over TCP too.
    pub(super) fn transmit(&mut self, to: &MemberId, message: Vec<u8>) {
        let message = Bytes::from(message);
        let reply = self.reply.as_mut();
        if let Some(reply) = reply.filter(|reply| reply.to == to.node) {
            reply.messages.push(message);
            return;
        }
        let transport = self.member_list.get(&to.node).map(|known| known.transport);
        if transport.is_some_and(TcpFallbackState::need_calls) {
            self.call_with(to.node, message.clone());
        }
        self.outputs.push_back(Output::Send {
            to: to.node,
            address: self.address_of(to),
            message,
        });
    }

    /// Also sends an announce (SWIM's join message) over TCP if the previous one got no reply.
    pub(super) fn repeat_announce_by_call(&mut self, node: NodeId, greeting: &[u8]) {
        let Some(known) = self.member_list.get_mut(&node) else {
            return;
        };
        let was_greeted = std::mem::replace(&mut known.transport.announce_pending, true);
        if was_greeted && !known.transport.need_calls() {
            self.call_with(node, Bytes::copy_from_slice(greeting));
        }
    }

    /// Repeats an unanswered ping over TCP.
    pub(super) fn probe_by_call(&mut self, silent: &MemberId) {
        let Some(number) = self.health.unanswered_by(silent) else {
            return;
        };
        let known = self.member_list.get(&silent.node);
        if known.is_some_and(|known| !known.transport.need_calls()) {
            let header = Header {
                src: self.me,
                src_incarnation: self.my_counter,
                dst: *silent,
                message: Message::Ping(number),
            };
            self.call_with(silent.node, Bytes::from(codec::write(&header, &[])));
        }
    }

    /// Handles a message from an incoming call, and returns the replies to its sender.
    pub(super) fn on_called(&mut self, now: Instant, message: &[u8]) -> Vec<Bytes> {
        let sender = match codec::read(message) {
            Ok(DecodedMessage::Protocol(header, _)) => Some(header.src.node),
            _ => None,
        };
        self.reply = sender.map(|to| Reply {
            to,
            messages: Vec::new(),
        });
        self.read_by_call(now, message);
        self.reply.take().map(|it| it.messages).unwrap_or_default()
    }

    /// Handles a message that arrived over TCP, in a request or a response.
    pub(super) fn read_by_call(&mut self, now: Instant, message: &[u8]) {
        self.is_by_call = true;
        self.on_message(now, message);
        self.is_by_call = false;
    }

    pub(super) fn record_transport(&mut self, header: &Header<MemberId>) {
        let Some(known) = self.member_list.get_mut(&header.src.node) else {
            return;
        };
        known.transport.announce_pending = false;
        if let Message::Ack(probe) = header.message {
            let before = known.transport.are_datagrams_lost();
            known.transport.answered(probe, self.is_by_call);
            self.changed |= before != known.transport.are_datagrams_lost();
        }
    }

    fn call_with(&mut self, with: NodeId, message: Bytes) {
        let body = write(&SyncMessage::Message(message));
        self.outputs.push_back(Output::Exchange { with, body });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn udp_counts_as_blocked_when_acks_arrive_only_over_tcp() {
        let mut transport = TcpFallbackState::default();
        for probe in 0..5 {
            assert_eq!(transport.need_calls(), probe >= 2, "{probe}");
            assert!(!transport.are_datagrams_lost());
            // The same ack may arrive twice: in the response, and in a call from the peer.
            transport.answered(probe, true);
            transport.answered(probe, true);
        }
        assert!(transport.are_datagrams_lost());
        transport.answered(5, false);
        transport.answered(5, true);
        assert!(!transport.need_calls());
        transport.answered(6, true);
        assert!(!transport.need_calls());
    }
}
