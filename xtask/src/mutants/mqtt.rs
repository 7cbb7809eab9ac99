//! Mutants in the MQTT machines. The simulation among that crate's own tests finds them.

use super::Mutant;

pub(super) const MUTANTS: &[Mutant] = &[
    Mutant {
        name: "qos-2-publish-precedes-its-save",
        file: "machines/mqtt/src/session/outgoing.rs",
        find: "saver.send_after_save(OutboundPacket::Publish(publish));",
        replace: "saver.note(SaveUrgency::Now); saver.send(OutboundPacket::Publish(publish));",
        caught_by: &["M1", "M3", "M4", "M9"],
        why: "after a crash the message is sent under another packet id, or its id is used for another message",
    },
    Mutant {
        name: "pubrel-precedes-its-save",
        file: "machines/mqtt/src/session/outgoing.rs",
        find: "saver.send_after_save(release(id));",
        replace: "saver.note(SaveUrgency::Now); saver.send(release(id));",
        caught_by: &["M3"],
        why: "after a crash the message is repeated to a client that has forgotten its packet id",
    },
    Mutant {
        name: "pubcomp-precedes-its-save",
        file: "machines/mqtt/src/session/incoming.rs",
        find: "saver.send_after_save(OutboundPacket::PubComp { id, is_known });",
        replace: "saver.note(SaveUrgency::Now); saver.send(OutboundPacket::PubComp { id, is_known });",
        caught_by: &["M1", "M5", "M9"],
        why: "after a crash the next message with that packet id counts as a repeat",
    },
    Mutant {
        name: "an-open-intent-is-not-searched",
        file: "machines/mqtt/src/session/incoming.rs",
        find: "intent.map(|it| (it.message, Arc::clone(&it.from))).unzip()",
        replace: "(intent.map(|it| it.message), None)",
        caught_by: &["M2"],
        why: "a topic forgets message ids sooner than a device may return",
    },
    Mutant {
        name: "a-replaced-connection-is-not-fenced",
        file: "machines/mqtt/src/coordinator/connecting.rs",
        find: "it.header.is_held_by(connection)",
        replace: "it.header.is_online()",
        caught_by: &["M7", "M8"],
        why: "a half-open connection overwrites the progress of its successor",
    },
    Mutant {
        name: "a-will-precedes-its-write",
        file: "machines/mqtt/src/coordinator.rs",
        find: "self.held.push_back((write, output));",
        replace: "match output {
            Output::PublishWill(_) => self.held.push_front((WriteId(0), output)),
            _ => self.held.push_back((write, output)),
        }",
        caught_by: &["M7"],
        why: "the next coordinator counts the connection as open, and accepts its clean disconnect",
    },
    Mutant {
        name: "a-lagging-subscriber-skips-a-record",
        file: "machines/mqtt/src/fanout/dispatch.rs",
        find: "subscriber.is_in_read = false;",
        replace: "subscriber.is_in_read = false; subscriber.lag.iter_mut().for_each(|it| pass(it, position));",
        caught_by: &["M1", "M4"],
        why: "the record that did not fit into the inbox is never read again",
    },
];
