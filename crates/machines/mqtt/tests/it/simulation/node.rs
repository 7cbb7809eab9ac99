//! A node with the reads that feed its subscribers, and the appends to the log.

use model::{NodeId, Rng};
use mqtt::fanout::{CatchUpStrategy, DispatchOutcome, Fanout};
use mqtt::session::Publication;
use mqtt::{ConnectionId, MemoryMeter, NodeRun, Qos};
use wire::Cursor;

use super::{Appended, World};
use crate::fixtures::topic;
use crate::log::{Read, follows};

pub(super) struct Node {
    pub(super) owner: NodeRun,
    pub(super) meter: MemoryMeter,
    pub(super) fanout: Fanout,
    is_reading_live: bool,
    /// The starts of the catch-up reads in flight.
    reading: [Option<Cursor>; 2],
}

impl Node {
    pub(super) fn new(index: usize, rng: &mut Rng) -> Self {
        let meter = MemoryMeter::new([5 << 10, 12 << 10, 1 << 20][rng.index(3)]);
        Self {
            owner: NodeRun {
                node: NodeId(index as u16),
                boot: rng.next(),
            },
            fanout: Fanout::new(topic(), None, meter.clone()),
            meter,
            is_reading_live: false,
            reading: [None, None],
        }
    }
}

impl World {
    pub(super) fn boot(&mut self, node: usize) {
        self.on_node(node, 200, move |world| {
            world.nodes[node].fanout.start(world.log.end());
            world.request_catch_up(node);
            world.send_heartbeats(node);
        });
    }

    /// Loses all that a node has in memory, and restarts it.
    pub(super) fn crash(&mut self, node: usize) {
        let owner = self.nodes[node].owner;
        self.connections_of(owner)
            .into_iter()
            .for_each(|it| self.remove(it));
        let old = std::mem::replace(&mut self.nodes[node], Node::new(node, &mut self.rng));
        assert_eq!(old.meter.used(), 0, "\nM9 is broken: a meter is not empty");
        self.boot(node);
        if self.cluster.own == owner {
            self.fail_over();
        }
    }

    /// Now and then crashes a node right after the current step.
    pub(super) fn risk_crash(&mut self, node: usize, per_mille: u64, case: &'static str) {
        if self.rare_fault(per_mille) {
            self.on_node(node, 0, move |world| {
                world.note(case, true);
                world.crash(node);
            });
        }
    }

    pub(super) fn is_running(&self, owner: NodeRun) -> bool {
        self.nodes[usize::from(owner.node.0)].owner == owner
    }

    /// Schedules an event that a crash of the node cancels.
    pub(super) fn on_node(
        &mut self,
        node: usize,
        delay_max: u64,
        event: impl FnOnce(&mut Self) + 'static,
    ) {
        let owner = self.nodes[node].owner;
        self.within(delay_max, move |world| {
            if world.is_running(owner) {
                event(world);
            }
        });
    }

    pub(super) fn store(&mut self, connection: ConnectionId, publication: &Publication) {
        let Publication {
            message,
            id,
            search_from,
        } = publication;
        let original = self.appended.iter().find(|it| id.is_some() && it.id == *id);
        let is_stored = match search_from {
            Some(from) => original.is_some_and(|it| follows(it.position, from)),
            // A topic remembers ids for longer than a replaced connection lives, but not for as long as a client may stay away.
            None => original.is_some() && id.is_some_and(|it| it.0 == connection.seed()),
        };
        self.note("intent found", search_from.is_some() && is_stored);
        self.note("intent not found", search_from.is_some() && !is_stored);
        if is_stored {
            return;
        }
        let serial = usize::from_be_bytes(*message.payload.first_chunk().unwrap());
        let (published, later) = self.published[serial..].split_first_mut().unwrap();
        published.copies += 1;
        assert!(
            published.copies == 1 || published.qos < Qos::ExactlyOnce,
            "\nM2 is broken: message {serial} is stored twice"
        );
        // Only a persistent client repeats its open packets before it sends new ones.
        let is_ordered =
            published.qos > Qos::AtMostOnce && self.clients[published.client].is_persistent;
        let is_overtaken = later
            .iter()
            .any(|it| (it.client, it.qos) == (published.client, published.qos) && it.copies > 0);
        assert!(
            !(is_ordered && is_overtaken && published.copies == 1),
            "\nM4 is broken: message {serial} is stored after a later one"
        );
        let record = message.to_record("publisher".into(), self.time());
        let position = self
            .log
            .append(message.name.bytes().map(usize::from).sum(), record);
        self.appended.push(Appended {
            position,
            serial,
            id: *id,
        });
        self.notify_readers();
    }

    pub(super) fn notify_readers(&mut self) {
        (0..self.nodes.len()).for_each(|it| self.read_live(it));
    }

    pub(super) fn request_catch_up(&mut self, node: usize) {
        for (index, kind) in [CatchUpStrategy::Sweep, CatchUpStrategy::Turn]
            .into_iter()
            .enumerate()
        {
            let Node {
                fanout, reading, ..
            } = &mut self.nodes[node];
            if reading[index].is_some() {
                continue;
            }
            fanout.admit();
            reading[index] = fanout.next_catch_up(kind, reading[1 - index].as_ref());
            let Some(from) = reading[index].clone() else {
                continue;
            };
            self.read(node, &from, move |world, read| {
                let chunk = world.log.chunk(read);
                world.note(
                    "catch-up across a successor",
                    chunk.from.topic() != chunk.end.topic(),
                );
                let dispatched = world.nodes[node].fanout.on_catch_up(&chunk);
                world.nodes[node].reading[index] = None;
                world.wake(node, dispatched);
                world.request_catch_up(node);
            });
        }
    }

    pub(super) fn read_live(&mut self, node: usize) {
        let Node {
            fanout,
            is_reading_live,
            ..
        } = &mut self.nodes[node];
        let from = fanout
            .live()
            .filter(|it| !*is_reading_live && **it != self.log.end());
        let Some(from) = from.cloned() else {
            return;
        };
        *is_reading_live = true;
        self.read(node, &from, move |world, read| {
            let dispatched = world.nodes[node].fanout.on_live(world.log.chunk(read));
            world.nodes[node].is_reading_live = false;
            if world.nodes[node].fanout.lagging() > 0 {
                world.request_catch_up(node);
            }
            world.wake(node, dispatched);
            world.read_live(node);
        });
    }

    fn read(&mut self, node: usize, from: &Cursor, then: impl FnOnce(&mut Self, &Read) + 'static) {
        let read = self.log.read(from, 1 + self.rng.index(12), &mut self.rng);
        let delay_max = if self.fault(10) { 400 } else { 30 };
        self.on_node(node, delay_max, move |world| {
            let Node { fanout, meter, .. } = &mut world.nodes[node];
            if meter.is_short() {
                let before = meter.used();
                fanout.shed();
                let has_shed = meter.used() < before;
                world.note("shedding", has_shed);
            }
            then(world, &read);
        });
    }

    fn wake(&mut self, node: usize, dispatched: DispatchOutcome) {
        if !dispatched.wakers.is_empty() {
            dispatched
                .wakers
                .into_iter()
                .for_each(std::task::Waker::wake);
            let owner = self.nodes[node].owner;
            self.on_node(node, 2, move |world| {
                world
                    .connections_of(owner)
                    .into_iter()
                    .for_each(|it| world.drive(it));
            });
        }
    }
}
