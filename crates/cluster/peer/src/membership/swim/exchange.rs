//! Anti-entropy: the periodic exchange of the full membership state.
//!
//! Gossip retransmits each update a limited number of times, so a node can miss one. Each node therefore periodically
//! sends a fingerprint of its state to a random node. If the fingerprints differ, the two exchange all their claims.
//!
//! | body | bytes |
//! |---|---|
//! | request: compare | 1, sender (node, u16), fingerprint (u64) |
//! | request: push | 2, claim count (u32), the claims |
//! | response: no difference | 3 |
//! | response: full state | 4, claim count (u32), the claims |
//! | request: a SWIM message over TCP | 5, the message |
//! | response: replies to that message | 6, for each: its length (u16), the message |
//!
//! Claims are encoded as in datagrams. The fingerprint excludes both participants, and a node sends no claim about
//! itself. Otherwise a node that fails its probes would flap between down and alive with every exchange.

use std::time::Duration;

use bytes::Bytes;
use foca::{Member, State};
use model::limits::MEMBERS_PER_EXCHANGE_MAX;
use model::{Instant, NodeId, mix};

use super::timers::TimerKind;
use super::{Output, Swim};
use crate::membership::MemberId;
use crate::protocol::{Reader, Writer};

const COMPARE: u8 = 1;
const PUSH: u8 = 2;
const SAME: u8 = 3;
const FULL_STATE: u8 = 4;
const MESSAGE: u8 = 5;
const MESSAGES: u8 = 6;
/// The first interval between exchanges is the normal interval divided by this number. Each later interval doubles, up
/// to the normal length.
const INITIAL_SPEEDUP: u32 = 16;
/// The size of the shortest claim: a member with an IPv4 address, its counter and its state.
const CLAIM_BYTES_MIN: usize = 37 + 2 + 1;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum SyncMessage {
    Compare {
        from: NodeId,
        fingerprint: u64,
    },
    Push(Vec<Member<MemberId>>),
    Same,
    FullState(Vec<Member<MemberId>>),
    /// A SWIM message sent over TCP.
    Message(Bytes),
    Messages(Vec<Bytes>),
}

impl Swim {
    /// Starts an exchange with a random listed node. The node need not be alive, since TCP may work where UDP does not.
    ///
    /// An isolated node ignores the responses, but still makes the calls: if it was removed from the cluster, a refused
    /// call is its only way to find out.
    pub(super) fn begin_exchange(&mut self, now: Instant) {
        self.exchange_with_random_node();
        // The first intervals are short and double each time, so that a new node converges quickly.
        let (least, most) = self.profile.exchange_period;
        let wait = self.random.between(least, most)
            / INITIAL_SPEEDUP
                .checked_shr(self.exchanges)
                .unwrap_or(0)
                .max(1);
        self.exchanges = self.exchanges.saturating_add(1);
        self.timers.add(now.after(wait), TimerKind::Exchange);
    }

    pub(super) fn exchange_with_random_node(&mut self) {
        let place = self.random.index(self.member_list.len());
        let with = self.member_list.keys().nth(place).copied();
        if let Some(with) = with {
            let ours = self.full_state();
            let body = write(&SyncMessage::Compare {
                from: self.me.node,
                fingerprint: fingerprint(&ours, [self.me.node, with]),
            });
            self.outputs.push_back(Output::Exchange { with, body });
        }
    }

    pub(super) fn hurry_exchanges(&mut self, now: Instant) {
        self.exchanges = 0;
        self.timers.remove(&TimerKind::Exchange);
        let wait = self
            .random
            .between(Duration::ZERO, self.profile.seek_period);
        self.timers.add(now.after(wait), TimerKind::Exchange);
    }

    pub(super) fn on_sync_request(&mut self, now: Instant, ticket: u64, body: &[u8]) {
        let answer = match read(body) {
            // This node was isolated, and will discard its membership state when it rejoins. So it neither sends its
            // own state nor merges the peer's.
            Some(SyncMessage::Compare { .. } | SyncMessage::Push(_))
                if self.health.must_rejoin() =>
            {
                Some(SyncMessage::Same)
            }
            Some(SyncMessage::Compare {
                from,
                fingerprint: theirs,
            }) => {
                let ours = self.full_state();
                if fingerprint(&ours, [self.me.node, from]) == theirs {
                    Some(SyncMessage::Same)
                } else {
                    Some(SyncMessage::FullState(ours))
                }
            }
            Some(SyncMessage::Push(claims)) => {
                self.merge(now, claims);
                Some(SyncMessage::Same)
            }
            Some(SyncMessage::Message(message)) => {
                Some(SyncMessage::Messages(self.on_called(now, &message)))
            }
            _ => {
                self.counters.malformed += 1;
                None
            }
        };

        let body = answer.as_ref().map(write);
        self.outputs.push_back(Output::Answer { ticket, body });
    }

    pub(super) fn on_exchanged(&mut self, now: Instant, with: NodeId, answer: Option<Bytes>) {
        match answer.as_deref().map(read) {
            None | Some(Some(SyncMessage::Same)) => {}
            Some(Some(SyncMessage::FullState(_))) if self.health.must_rejoin() => {}
            Some(Some(SyncMessage::FullState(theirs))) => {
                let both = [self.me.node, with];
                let before = fingerprint(&theirs, both);
                self.merge(now, theirs);
                let ours = self.full_state();
                if fingerprint(&ours, both) != before {
                    let body = write(&SyncMessage::Push(ours));
                    self.outputs.push_back(Output::Exchange { with, body });
                }
            }
            Some(Some(SyncMessage::Messages(messages))) => {
                for message in messages {
                    self.read_by_call(now, &message);
                }
            }
            Some(_) => self.counters.malformed += 1,
        }
    }

    fn merge(&mut self, now: Instant, claims: Vec<Member<MemberId>>) {
        let claims = self.filter_claims(now, None, claims);
        let touched: Vec<NodeId> = claims.iter().map(|claim| claim.id().node).collect();
        self.drive(now, |engine, effects| {
            engine.apply_many(claims.into_iter(), true, effects)
        });
        self.refresh(now, &touched);
    }

    /// Returns this node's claims about all other listed nodes.
    fn full_state(&self) -> Vec<Member<MemberId>> {
        self.engine
            .iter_membership_state()
            .filter(|member| self.member_list.contains_key(&member.id().node))
            .cloned()
            .collect()
    }
}

/// Hashes the claims independently of their order. Skips the nodes in `except`, and ignores the counters of members
/// that are down.
fn fingerprint(claims: &[Member<MemberId>], except: [NodeId; 2]) -> u64 {
    let counted = claims
        .iter()
        .filter(|claim| !except.contains(&claim.id().node));
    counted.fold(0, |sum: u64, claim| {
        let bytes = match claim.state() {
            State::Down => Writer::encode(&Member::down(*claim.id())),
            _ => Writer::encode(claim),
        };
        let hash = bytes
            .iter()
            .fold(0, |hash, byte| mix(hash ^ u64::from(*byte)).wrapping_add(1));
        sum.wrapping_add(mix(hash))
    })
}

pub(super) fn write(body: &SyncMessage) -> Bytes {
    let mut to = Writer::default();
    match body {
        SyncMessage::Compare { from, fingerprint } => to.u8(COMPARE).put(from).put(fingerprint),
        SyncMessage::Push(claims) => to.u8(PUSH).put(claims),
        SyncMessage::Same => to.u8(SAME),
        SyncMessage::FullState(claims) => to.u8(FULL_STATE).put(claims),
        SyncMessage::Message(message) => to.u8(MESSAGE).raw(message),
        SyncMessage::Messages(messages) => messages.iter().fold(to.u8(MESSAGES), |to, message| {
            let length = u16::try_from(message.len()).unwrap_or(u16::MAX);
            to.put(&length).raw(message)
        }),
    };
    to.finish().into()
}

fn read(bytes: &[u8]) -> Option<SyncMessage> {
    let mut from = Reader::new(bytes);
    let body = match from.u8().ok()? {
        COMPARE => SyncMessage::Compare {
            from: from.get().ok()?,
            fingerprint: from.get().ok()?,
        },
        PUSH => SyncMessage::Push(read_claims(&mut from)?),
        SAME => SyncMessage::Same,
        FULL_STATE => SyncMessage::FullState(read_claims(&mut from)?),
        MESSAGE => SyncMessage::Message(from.rest()),
        MESSAGES => SyncMessage::Messages(read_messages(&mut from)?),
        _ => return None,
    };
    from.finish().is_ok().then_some(body)
}

fn read_claims(from: &mut Reader<'_>) -> Option<Vec<Member<MemberId>>> {
    let count = from.count().ok()?;
    if count > MEMBERS_PER_EXCHANGE_MAX || count > from.remaining().len() / CLAIM_BYTES_MIN {
        return None;
    }
    from.items(count).ok()
}

fn read_messages(from: &mut Reader<'_>) -> Option<Vec<Bytes>> {
    let mut messages = Vec::new();
    while !from.remaining().is_empty() {
        let length: u16 = from.get().ok()?;
        messages.push(from.bytes(length.into()).ok()?);
    }
    Some(messages)
}

#[cfg(test)]
mod tests {
    use bytes::BufMut;
    use model::{BootId, Incarnation};
    use proptest::prelude::*;

    use super::*;

    fn claims(seeds: &[(u16, u8)]) -> Vec<Member<MemberId>> {
        let claim = |(node, state): &(u16, u8)| {
            let id = MemberId {
                node: NodeId(*node),
                incarnation: Incarnation(1),
                boot: BootId::from_bytes([2; 16]),
                renewals: 0,
                address: ([127, 0, 0, 1], 7946).into(),
            };
            let state = match state % 3 {
                0 => State::Alive,
                1 => State::Suspect,
                _ => State::Down,
            };
            Member::new(id, u16::from(state != State::Alive), state)
        };
        seeds.iter().map(claim).collect()
    }

    #[test]
    fn a_fingerprint_ignores_order_and_both_participants() {
        let of = |seeds: &[(u16, u8)]| fingerprint(&claims(seeds), [NodeId(8), NodeId(9)]);
        let here = of(&[(1, 0), (2, 1), (3, 2)]);
        assert_eq!(here, of(&[(3, 2), (1, 0), (2, 1)]));
        assert_eq!(here, of(&[(3, 2), (9, 1), (1, 0), (2, 1), (8, 0)]));
        assert_ne!(here, of(&[(1, 0), (2, 0), (3, 2)]));
        assert_ne!(here, of(&[(1, 0), (2, 1)]));
    }

    #[test]
    fn the_shortest_claim_is_as_long_as_assumed() {
        let bytes = Writer::encode(&claims(&[(1, 0)])[0]);
        assert_eq!(bytes.len(), CLAIM_BYTES_MIN);
    }

    #[test]
    fn a_forged_count_allocates_nothing() {
        let mut lie = vec![PUSH];
        lie.put_u32(u32::MAX);
        assert_eq!(read(&lie), None);
        lie.truncate(1);
        lie.put_u32(1000);
        lie.extend_from_slice(&[0; 100]);
        assert_eq!(read(&lie), None);
    }

    proptest! {
        #[test]
        fn exchange_bodies_round_trip(seeds in prop::collection::vec(any::<(u16, u8)>(), 0..30), fingerprint: u64, cut: prop::sample::Index) {
            let bodies = [SyncMessage::Compare { from: NodeId(7), fingerprint }, SyncMessage::Same, SyncMessage::Push(claims(&seeds)), SyncMessage::FullState(claims(&seeds))];
            for body in bodies {
                let bytes = write(&body);
                prop_assert_eq!(read(&bytes[..cut.index(bytes.len())]), None);
                prop_assert_eq!(read(&bytes), Some(body));
            }
        }

        #[test]
        fn a_flipped_bit_is_rejected_or_round_trips(seeds in prop::collection::vec(any::<(u16, u8)>(), 0..30), place: prop::sample::Index, bit in 0_u8..8) {
            for body in [SyncMessage::Compare { from: NodeId(7), fingerprint: 7 }, SyncMessage::Push(claims(&seeds)), SyncMessage::FullState(claims(&seeds))] {
                let mut bytes = write(&body).to_vec();
                let place = place.index(bytes.len());
                bytes[place] ^= 1 << bit;
                if let Some(read) = read(&bytes) {
                    prop_assert_eq!(write(&read), bytes);
                }
            }
        }

        #[test]
        fn arbitrary_bytes_are_handled(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = read(&bytes);
        }
    }

    #[test]
    fn released_bytes_keep_their_meaning() {
        test_support::check_golden("exchange", |_, bytes| {
            let it = read(&bytes).unwrap();
            (write(&it), format!("{it:?}"))
        });
    }
}
