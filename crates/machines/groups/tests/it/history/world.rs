//! The simulated clients, disk and clock of a random history.

use std::fmt::Write;
use std::time::Duration;

use groups::{
    CallId, Commit, CommitRequest, Coordinator, CoordinatorLoader, FetchCommitsRequest, GroupName,
    Input, InstanceId, JoinRequest, LeaveRequest, LeavingMember, MemberFence, MemberId,
    MemberSubscription, Options, Output, Request, StateRecord, SyncRequest, WriteId,
};
use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId};
use sorted::{SortedMap, SortedSet};

use super::{CLIENTS, Op, TOPICS};

/// A client's state. Even-numbered clients are `ByServer`, odd-numbered clients `ByClient`.
#[derive(Default)]
pub(super) struct Client {
    pub(super) member: Option<MemberId>,
    pub(super) past_joins: Vec<(MemberId, u32)>,
    pub(super) partitions: Vec<PartitionId>,
    /// The members that this client must assign to, if it is the leader.
    pub(super) followers: Vec<MemberId>,
}

pub(super) struct PendingRequest {
    pub(super) client: Option<usize>,
    pub(super) group: GroupName,
    pub(super) generation: u32,
    /// The highest generation that any client had received when the request was sent.
    pub(super) highest_generation: u32,
    pub(super) offsets: Vec<(PartitionId, Commit)>,
}

pub(super) struct World {
    pub(super) coordinator: Coordinator,
    pub(super) now: Instant,
    pub(super) processes: u64,
    pub(super) topics: SortedMap<u8, u32>,
    pub(super) clients: Vec<Client>,
    pub(super) pending: SortedMap<CallId, PendingRequest>,
    pub(super) tokens: u64,
    pub(super) writes: SortedMap<WriteId, Vec<StateRecord>>,
    /// The persisted records, by process and ticket.
    pub(super) log: SortedMap<(u64, WriteId), Vec<StateRecord>>,
    pub(super) highest_generation: SortedMap<GroupName, u32>,
    pub(super) owners: SortedMap<(GroupName, u32, PartitionId), String>,
    pub(super) seen: SortedMap<String, usize>,
    /// Every output, if the test asks for them.
    pub(super) trace: Option<String>,
}

impl World {
    pub(super) fn new() -> Self {
        let mut world = Self {
            coordinator: CoordinatorLoader::new().start(Instant::ZERO, Options::default(), 1, []),
            now: Instant::ZERO,
            processes: 1,
            topics: SortedMap::new(),
            clients: (0..CLIENTS).map(|_| Client::default()).collect(),
            pending: SortedMap::new(),
            tokens: 0,
            writes: SortedMap::new(),
            log: SortedMap::new(),
            highest_generation: SortedMap::new(),
            owners: SortedMap::new(),
            seen: SortedMap::new(),
            trace: None,
        };
        world.step(&Op::Topic { topic: 0, count: 4 });
        world
    }

    pub(super) fn step(&mut self, op: &Op) {
        match *op {
            Op::Join {
                client,
                restarted,
                topics,
                id_first,
            } => {
                if restarted {
                    self.clients[client].member = None;
                }
                let join = self.join(client, topics, id_first);
                self.send(
                    Some(client),
                    join.group.clone(),
                    0,
                    vec![],
                    Request::Join(join),
                );
            }
            Op::Sync { client } => self.sync(client),
            Op::Beat { client } => self.beat(client),
            Op::Leave { client } => self.leave(client),
            Op::Commit {
                client,
                memory,
                pick,
            } => self.commit_own(client, memory, pick),
            Op::CommitFromOutside {
                group,
                topic,
                partition,
            } => {
                let index = PartitionIndex(partition);
                let partition = PartitionId {
                    topic: topic_id(topic),
                    index,
                };
                self.commit(None, group_name(group), None, partition);
            }
            Op::Delete { group } => {
                let group = group_name(group);
                self.send(None, group.clone(), 0, vec![], Request::DeleteGroup(group));
            }
            Op::Fetch { group } => {
                let group = group_name(group);
                let request = FetchCommitsRequest {
                    group: group.clone(),
                    partitions: None,
                };
                self.send(None, group, 0, vec![], Request::FetchCommits(request));
            }
            Op::Topic { topic, count } => {
                self.topics.insert(topic, count);
                let name = format!("t{topic}").parse().unwrap();
                self.handle(Input::PartitionsChanged {
                    topic: topic_id(topic),
                    name,
                    count,
                });
            }
            Op::Advance { millis } => self.advance(Duration::from_millis(millis)),
            Op::EndWrite { which, ok } => {
                let Some(ticket) = self.writes.keys().nth(which).copied() else {
                    return;
                };
                self.end_write(ticket, ok);
            }
            Op::Restart { survive } => self.restart(survive),
        }
    }

    pub(super) fn sync(&mut self, client: usize) {
        let Some(fence) = self.fence(client, 0) else {
            return;
        };
        let followers = self.clients[client].followers.iter();
        let assignments = followers.map(|id| (id.clone(), "share".into())).collect();
        let group = group_of(client);
        let generation = fence.generation;
        let sync = SyncRequest {
            group: group.clone(),
            fence,
            protocol: None,
            assignments,
        };
        self.send(Some(client), group, generation, vec![], Request::Sync(sync));
    }

    pub(super) fn beat(&mut self, client: usize) {
        let Some(fence) = self.fence(client, 0) else {
            return;
        };
        let group = group_of(client);
        let request = Request::Heartbeat {
            group: group.clone(),
            fence,
        };
        self.send(Some(client), group, 0, vec![], request);
    }

    pub(super) fn leave(&mut self, client: usize) {
        let Some(member) = self.clients[client].member.take() else {
            return;
        };
        let members = vec![LeavingMember {
            member: Some(member),
            instance: None,
        }];
        let group = group_of(client);
        let request = Request::Leave(LeaveRequest {
            group: group.clone(),
            members,
        });
        self.send(None, group, 0, vec![], request);
    }

    pub(super) fn commit_own(&mut self, client: usize, memory: usize, pick: usize) {
        let Some(fence) = self.fence(client, memory) else {
            return;
        };
        let any = PartitionId {
            topic: topic_id(0),
            index: PartitionIndex(pick as u32),
        };
        let own = &self.clients[client].partitions;
        let partition = own.get(pick % own.len().max(1)).copied().unwrap_or(any);
        self.commit(Some(client), group_of(client), Some(fence), partition);
    }

    /// Completes all writes and timers, then checks that no request is unanswered.
    pub(super) fn finish(&mut self) {
        for _ in 0..100 {
            while let Some(ticket) = self.writes.keys().next().copied() {
                self.end_write(ticket, true);
            }
            self.advance(Duration::from_secs(60));
        }
        assert!(self.writes.is_empty(), "writes never stop");
        assert!(self.pending.is_empty(), "some requests are never answered");
        let live: SortedMap<_, _> = self
            .coordinator
            .live_records()
            .map(|record| (record.key(), record.value()))
            .collect();
        let mut stored = SortedMap::new();
        for record in self.log.values().flatten() {
            stored.insert(record.key(), record.value());
        }
        stored.retain(|_, value| value.is_some());
        assert_eq!(live, stored, "the live records are the compacted log");
    }

    pub(super) fn join(&self, client: usize, topics: u8, member_id_required: bool) -> JoinRequest {
        let topics = (0..TOPICS).filter(|topic| topics & (1 << topic) != 0);
        let topics = topics
            .map(|topic| format!("t{topic}").parse().unwrap())
            .collect();
        let subscription = if client.is_multiple_of(2) {
            MemberSubscription::ByServer { topics }
        } else {
            let protocols = vec![("range".into(), "wish".into())];
            MemberSubscription::ByClient {
                protocol_type: "consumer".into(),
                protocols,
                topics,
            }
        };
        JoinRequest {
            group: group_of(client),
            member: self.clients[client].member.clone(),
            instance: instance_of(client),
            client: format!("c{client}").into(),
            host: "".into(),
            session_timeout: Duration::from_secs(10),
            rebalance_timeout: Duration::from_secs(20),
            subscription,
            member_id_required,
        }
    }

    /// Returns the client's member id and generation as of `memory` joins ago.
    pub(super) fn fence(&self, client: usize, memory: usize) -> Option<MemberFence> {
        let (member, generation) = self.clients[client]
            .past_joins
            .iter()
            .rev()
            .nth(memory)?
            .clone();
        Some(MemberFence {
            member,
            instance: instance_of(client),
            generation,
        })
    }

    /// Sends a commit whose offset is the request's token, so that every offset is unique.
    pub(super) fn commit(
        &mut self,
        client: Option<usize>,
        group: GroupName,
        fence: Option<MemberFence>,
        partition: PartitionId,
    ) {
        let offset = Offset::new(self.tokens).unwrap();
        let offsets = vec![(
            partition,
            Commit {
                offset,
                leader_epoch: None,
                metadata: "".into(),
            },
        )];
        let generation = fence.as_ref().map_or(0, |fence| fence.generation);
        let request = CommitRequest {
            group: group.clone(),
            fence,
            offsets: offsets.clone(),
        };
        self.send(client, group, generation, offsets, Request::Commit(request));
    }

    pub(super) fn send(
        &mut self,
        client: Option<usize>,
        group: GroupName,
        generation: u32,
        offsets: Vec<(PartitionId, Commit)>,
        request: Request,
    ) {
        let token = CallId(self.tokens);
        self.tokens += 1;
        let highest_generation = self.highest_generation.get(&group).copied().unwrap_or(0);
        self.pending.insert(
            token,
            PendingRequest {
                client,
                group,
                generation,
                highest_generation,
                offsets,
            },
        );
        self.handle(Input::Request { token, request });
    }

    pub(super) fn advance(&mut self, by: Duration) {
        let until = self.now.after(by);
        while let Some(deadline) = self.coordinator.deadline().filter(|at| *at <= until) {
            assert!(deadline > self.now, "a timer that stays due");
            self.now = deadline;
            self.handle(Input::Tick);
        }
        self.now = until;
        self.handle(Input::Tick);
    }

    pub(super) fn end_write(&mut self, ticket: WriteId, ok: bool) {
        let records = self.writes.remove(&ticket).unwrap();
        if ok {
            self.log.insert((self.processes, ticket), records);
            self.handle(Input::Persisted { ticket });
        } else {
            self.handle(Input::PersistFailed { ticket });
        }
    }

    pub(super) fn restart(&mut self, survive: usize) {
        let survivors = std::mem::take(&mut self.writes).into_iter().take(survive);
        self.log
            .extend(survivors.map(|(ticket, records)| ((self.processes, ticket), records)));
        self.pending.clear();
        self.processes += 1;
        let mut loader = CoordinatorLoader::new();
        let mut deleted = SortedSet::from([group_name(0), group_name(1)]);
        for record in self.log.values().flatten() {
            let key = record.key();
            let value = record.value();
            loader.apply(StateRecord::decode(&key, value.as_deref()).unwrap());
            match record {
                StateRecord::Membership { group, value: None } => deleted.insert(group.clone()),
                StateRecord::Membership { group, .. } => deleted.remove(group),
                StateRecord::Commit { .. }
                | StateRecord::Staged { .. }
                | StateRecord::Member { .. }
                | StateRecord::Timing { .. } => false,
            };
        }
        // A deletion may be on disk without having been acknowledged.
        deleted.iter().for_each(|group| self.forget(group));
        let topics = self.topics.iter().filter(|(_, count)| **count > 0);
        let topics = topics.map(|(topic, count)| {
            (
                topic_id(*topic),
                format!("t{topic}").parse().unwrap(),
                *count,
            )
        });
        self.coordinator = loader.start(self.now, Options::default(), self.processes, topics);
        self.drain();
    }

    /// Resets the expectations for a deleted group, whose generations restart if it is created again.
    pub(super) fn forget(&mut self, deleted: &GroupName) {
        self.highest_generation.remove(deleted);
        self.owners.retain(|(group, ..), _| group != deleted);
        for index in (0..CLIENTS).filter(|client| group_of(*client) == *deleted) {
            self.clients[index].past_joins.clear();
        }
    }

    pub(super) fn handle(&mut self, input: Input) {
        self.coordinator.handle(self.now, input);
        self.drain();
    }

    pub(super) fn drain(&mut self) {
        while let Some(output) = self.coordinator.poll() {
            if let Some(trace) = &mut self.trace {
                writeln!(trace, "{output:?}").unwrap();
            }
            match output {
                Output::Persist { ticket, records } => {
                    assert!(self.writes.insert(ticket, records).is_none());
                }
                Output::Reply { token, result } => {
                    let pending = self
                        .pending
                        .remove(&token)
                        .expect("one answer to each request");
                    self.on_reply(&pending, result);
                }
            }
        }
    }
}

/// Clients 0 to 3 are in the first group, 4 and 5 in the second.
pub(super) fn group_of(client: usize) -> GroupName {
    group_name(u8::from(client >= 4))
}

/// Clients 2, 3 and 5 are static.
pub(super) fn instance_of(client: usize) -> Option<InstanceId> {
    (client >= 2 && client != 4).then(|| format!("i{client}").parse().unwrap())
}

pub(super) fn group_name(group: u8) -> GroupName {
    format!("g{group}").parse().unwrap()
}

pub(super) fn topic_id(topic: u8) -> TopicId {
    TopicId::from_bytes([topic; 16])
}
