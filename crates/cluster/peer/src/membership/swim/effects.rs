//! Executes the sends and timers that foca requests.

use foca::{Header, Message, Notification, Runtime, Timer};
use model::Instant;
use std::time::Duration;

use super::Swim;
use super::claims::Suspicion;
use super::timers::TimerKind;
use crate::datagram::MESSAGE_BYTES_MAX;
use crate::membership::MemberId;
use crate::membership::codec::{self, DecodedMessage};

#[derive(Debug, Default)]
pub(super) struct Effects {
    messages: Vec<(MemberId, Vec<u8>)>,
    timers: Vec<(Duration, Timer<MemberId>)>,
}

impl Runtime<MemberId> for Effects {
    /// Ignores foca's notifications, which omit suspicions. Changes are read from its member table instead.
    fn notify(&mut self, _: Notification<'_, MemberId>) {}

    fn send_to(&mut self, to: MemberId, message: &[u8]) {
        self.messages.push((to, message.to_vec()));
    }

    fn submit_after(&mut self, timer: Timer<MemberId>, after: Duration) {
        self.timers.push((after, timer));
    }
}

impl Swim {
    /// Executes the collected effects. Suspicion timers are redirected to [`Swim::on_suspicion_timeout`].
    pub(super) fn apply_effects(&mut self, now: Instant) {
        if *self.engine.identity() != self.me {
            self.me = *self.engine.identity();
            self.my_counter = 0;
            self.counters.renewed += 1;
            self.hurry_exchanges(now);
            self.changed = true;
        }

        let timers = std::mem::take(&mut self.effects.timers);
        let probed = timers.iter().find_map(|(_, timer)| match timer {
            Timer::SendIndirectProbe { probed_id, .. } => Some(probed_id.node),
            _ => None,
        });
        for (after, timer) in timers {
            let after = probed.map_or(after, |target| self.probe_delay(&timer, after, target));
            let due = match timer {
                Timer::ChangeSuspectToDown {
                    member_id,
                    incarnation,
                    ..
                } => TimerKind::SuspicionTimeout(Suspicion {
                    id: member_id,
                    counter: incarnation,
                    since: now,
                }),
                other => TimerKind::Engine(other),
            };
            self.timers.add(now.after(after), due);
        }

        for (to, message) in std::mem::take(&mut self.effects.messages) {
            self.send(now, to, message);
        }
    }

    fn send(&mut self, now: Instant, to: MemberId, mut message: Vec<u8>) {
        let Ok(DecodedMessage::Protocol(header, _)) = codec::read(&message) else {
            return;
        };
        if !self.member_list.contains_key(&to.node) {
            return;
        }
        self.my_counter = header.src_incarnation;
        match header.message {
            Message::Ping(number) => {
                self.health.asked(now, to, number);
                self.sent_probes.add(now, to.node, number);
            }
            Message::Announce => {
                message.resize(MESSAGE_BYTES_MAX, 0);
                self.repeat_announce_by_call(to.node, &message);
            }
            Message::Gossip if !self.ended && !self.may_gossip(now, to.node) => return,
            _ => {}
        }
        if let Some(message) = self.within_limit(&header, message) {
            self.transmit(&to, message);
        }
    }

    /// Sends a SWIM message directly, bypassing foca.
    pub(super) fn send_message(
        &mut self,
        to: MemberId,
        message: Message<MemberId>,
        claims: &[foca::Member<MemberId>],
    ) {
        let header = Header {
            src: self.me,
            src_incarnation: self.my_counter,
            dst: to,
            message,
        };
        self.transmit(&to, codec::write(&header, claims));
    }

    /// Prevents amplification attacks: a response to an unknown sender may not be longer than the request. Removes the
    /// claims from a response that is too long, and returns `None` if it is still too long.
    fn within_limit(&mut self, header: &Header<MemberId>, message: Vec<u8>) -> Option<Vec<u8>> {
        let (node, longest) = self.answer_limit.unwrap_or((header.dst.node, usize::MAX));
        if header.dst.node != node || message.len() <= longest {
            return Some(message);
        }
        self.counters.cut += 1;
        let short = codec::write(header, &[]);
        (short.len() <= longest).then_some(short)
    }
}
