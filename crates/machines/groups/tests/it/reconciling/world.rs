//! The topics, disk and clock of a random history, and its invariants.

use std::time::Duration;

use groups::{
    CallId, Coordinator, CoordinatorLoader, Input, Options, Output, Request, StateRecord, WriteId,
};
use model::{Instant, PartitionId, PartitionIndex, TopicId};
use sorted::{SortedMap, SortedSet};

use super::Op;
use super::client::{Client, name};

struct Call {
    client: usize,
    sent: Instant,
    loses_reply: bool,
}

pub(super) struct World {
    coordinator: Coordinator,
    now: Instant,
    processes: u64,
    /// The links of each topic with their partition counts, oldest first.
    chains: [Vec<(TopicId, u32)>; 2],
    /// The oldest link of every topic that has existed.
    oldest: SortedMap<TopicId, TopicId>,
    clients: Vec<Client>,
    calls: SortedMap<CallId, Call>,
    tokens: u64,
    writes: SortedMap<WriteId, Vec<StateRecord>>,
    log: SortedMap<(u64, WriteId), Vec<StateRecord>>,
}

impl World {
    pub(super) fn new(clients: usize) -> Self {
        let mut world = Self {
            coordinator: CoordinatorLoader::new().start(Instant::ZERO, Options::default(), 0, []),
            now: Instant::ZERO,
            processes: 0,
            chains: [vec![], vec![]],
            oldest: SortedMap::new(),
            clients: (0..clients).map(|index| Client::new(index, 0)).collect(),
            calls: SortedMap::new(),
            tokens: 0,
            writes: SortedMap::new(),
            log: SortedMap::new(),
        };
        world.add_link(0, 5);
        world.add_link(1, 2);
        world
    }

    pub(super) fn step(&mut self, op: &Op) {
        match *op {
            Op::Send {
                client,
                loses_reply,
            } => self.send(client, loses_reply),
            Op::Revoke { client } => self.clients[client].revoke(),
            Op::Subscribe { client, topics } => self.clients[client].topics = topics,
            Op::Leave { client } => {
                self.calls.retain(|_, it| it.client != client);
                let request = self.clients[client].leave();
                self.request(request, None);
            }
            Op::Kill { client } => {
                self.calls.retain(|_, it| it.client != client);
                self.clients[client].restart();
            }
            Op::Grow { topic } => {
                self.chains[topic].last_mut().unwrap().1 += 1;
                self.announce(topic);
            }
            Op::Supersede { topic, count } => self.add_link(topic, count),
            Op::Recreate { topic } => {
                for (id, _) in std::mem::take(&mut self.chains[topic]) {
                    self.handle(Input::PartitionsChanged {
                        topic: id,
                        name: name(topic),
                        count: 0,
                    });
                }
                self.add_link(topic, 3);
            }
            Op::Advance { seconds } => self.advance(Duration::from_secs(seconds)),
            Op::EndWrite { which, ok } => self.end_write(which, ok),
            Op::Restart { survive } => self.restart(survive),
        }
        self.readers();
    }

    /// Ends all faults, and checks that the subscribed partitions all get a reader, after which nothing is written.
    pub(super) fn settle(&mut self) {
        // The members of killed processes expire within two sessions.
        (0..20).for_each(|_| self.round());
        let mut expected = SortedSet::new();
        for (topic, chain) in self.chains.iter().enumerate() {
            let is_subscribed = self.clients.iter().any(|it| it.topics >> topic & 1 == 1);
            let count = chain
                .iter()
                .map(|(_, count)| *count)
                .max()
                .filter(|_| is_subscribed);
            let indexes = (0..count.unwrap_or(0)).map(PartitionIndex);
            expected.extend(indexes.map(|index| PartitionId {
                topic: chain[0].0,
                index,
            }));
        }
        assert_eq!(
            self.readers().into_keys().collect::<SortedSet<_>>(),
            expected
        );
        let written = self.log.len();
        self.round();
        assert_eq!(self.log.len(), written, "a stable group writes");
        let live = self
            .coordinator
            .live_records()
            .map(|it| (it.key(), it.value()));
        let mut stored =
            SortedMap::from_iter(self.log.values().flatten().map(|it| (it.key(), it.value())));
        stored.retain(|_, value| value.is_some());
        assert_eq!(
            SortedMap::from_iter(live),
            stored,
            "the live records are the compacted log"
        );
    }

    fn round(&mut self) {
        for client in 0..self.clients.len() {
            self.step(&Op::Revoke { client });
            self.step(&Op::Send {
                client,
                loses_reply: false,
            });
            while !self.writes.is_empty() {
                self.step(&Op::EndWrite { which: 0, ok: true });
            }
        }
        self.step(&Op::Advance { seconds: 9 });
    }

    /// Returns the reader of each partition of a chain, and checks that it is the only one.
    fn readers(&self) -> SortedMap<PartitionId, usize> {
        let mut readers = SortedMap::new();
        for (reader, client) in self.clients.iter().enumerate() {
            for &PartitionId { topic, index } in &client.reading {
                let topic = self.oldest[&topic];
                let other = readers.insert(PartitionId { topic, index }, reader);
                assert!(
                    other.is_none_or(|it| it == reader),
                    "{other:?} and {reader} read {index} of {topic}"
                );
            }
        }
        readers
    }

    fn send(&mut self, client: usize, loses_reply: bool) {
        if self.calls.values().all(|it| it.client != client) {
            let request = self.clients[client].next_request();
            let sent = self.now;
            self.request(
                request,
                Some(Call {
                    client,
                    sent,
                    loses_reply,
                }),
            );
        }
    }

    fn request(&mut self, request: Request, call: Option<Call>) {
        self.tokens += 1;
        let token = CallId(self.tokens);
        self.calls.extend(call.map(|it| (token, it)));
        self.handle(Input::Request { token, request });
    }

    fn add_link(&mut self, topic: usize, count: u32) {
        let next =
            TopicId::from_bytes([u8::try_from(self.oldest.len()).unwrap().wrapping_mul(37); 16]);
        if let Some(&(previous, _)) = self.chains[topic].last() {
            self.handle(Input::Superseded {
                topic: previous,
                next,
            });
        }
        self.chains[topic].push((next, count));
        self.oldest.insert(next, self.chains[topic][0].0);
        self.announce(topic);
    }

    fn announce(&mut self, topic: usize) {
        let (id, count) = *self.chains[topic].last().unwrap();
        self.handle(Input::PartitionsChanged {
            topic: id,
            name: name(topic),
            count,
        });
    }

    fn advance(&mut self, by: Duration) {
        let until = self.now.after(by);
        self.clients
            .iter_mut()
            .for_each(|it| it.check_session(until));
        while let Some(deadline) = self.coordinator.deadline().filter(|at| *at <= until) {
            assert!(deadline > self.now, "a timer that stays due");
            self.now = deadline;
            self.handle(Input::Tick);
        }
        self.now = until;
    }

    fn end_write(&mut self, which: usize, ok: bool) {
        let Some(ticket) = self.writes.keys().nth(which).copied() else {
            return;
        };
        let records = self.writes.remove(&ticket).unwrap();
        if ok {
            self.log.insert((self.processes, ticket), records);
            self.handle(Input::Persisted { ticket });
        } else {
            self.handle(Input::PersistFailed { ticket });
        }
    }

    fn restart(&mut self, mut survive: usize) {
        for (ticket, mut records) in std::mem::take(&mut self.writes) {
            records.truncate(survive);
            survive -= records.len();
            self.log.insert((self.processes, ticket), records);
        }
        for call in std::mem::take(&mut self.calls).into_values() {
            self.clients[call.client].on_reply(call.sent, None);
        }
        self.processes += 1;
        let mut loader = CoordinatorLoader::new();
        let mut topics = Vec::new();
        for record in self.log.values().flatten() {
            loader.apply(StateRecord::decode(&record.key(), record.value().as_deref()).unwrap());
        }
        for (topic, chain) in self.chains.iter().enumerate() {
            chain
                .windows(2)
                .for_each(|it| loader.supersede(it[0].0, it[1].0));
            topics.extend(chain.iter().map(|(id, count)| (*id, name(topic), *count)));
        }
        self.coordinator = loader.start(self.now, Options::default(), self.processes, topics);
        self.handle(Input::Tick);
    }

    fn handle(&mut self, input: Input) {
        self.coordinator.handle(self.now, input);
        while let Some(output) = self.coordinator.poll() {
            match output {
                Output::Persist { ticket, records } => drop(self.writes.insert(ticket, records)),
                Output::Reply { token, result } => {
                    if let Some(call) = self.calls.remove(&token) {
                        let client = &mut self.clients[call.client];
                        client.on_reply(call.sent, (!call.loses_reply).then_some(result));
                        client.check_session(self.now);
                    }
                }
            }
        }
    }
}
