//! The coordinator with its log and its failovers, and the checks of its replies and wills.

mod requests;

use std::collections::VecDeque;

use model::Timestamp;
use mqtt::coordinator::{
    Coordinator, DueWill, Input, Output, Reply, Request, SessionTable, StateRecord, WriteId,
};
use mqtt::{ClientId, ConnectionId, NodeRun, SessionHeader};
use sorted::{SortedMap, SortedSet};

use super::{SESSION_EXPIRY_SECONDS, World};

type OnReply = Box<dyn FnOnce(&mut World, Option<Reply>)>;

pub(super) struct Cluster {
    pub(super) own: NodeRun,
    machine: Coordinator,
    /// Counts the failovers. A request names the epoch that it is meant for.
    pub(super) epoch: u64,
    durable: Vec<Vec<u8>>,
    unpersisted: VecDeque<(WriteId, Vec<StateRecord>)>,
    calls: Vec<(Request, Option<OnReply>)>,
    latest: SortedMap<ClientId, ConnectionId>,
    histories: SortedMap<ConnectionId, History>,
}

/// The facts that decide about a connection's will.
#[derive(Default)]
struct History {
    /// True once it was admitted with a will that has no delay.
    has_prompt_will: bool,
    has_asked_to_discard: bool,
    is_will_discarded: bool,
    is_durably_offline: bool,
    /// The epochs in which the will was handed out.
    handed_out: SortedSet<u64>,
    is_will_stored: bool,
}

impl History {
    const fn awaits_will(&self) -> bool {
        self.has_prompt_will && !self.has_asked_to_discard && !self.is_will_stored
    }
}

impl Cluster {
    pub(super) fn new(own: NodeRun) -> Self {
        Self {
            own,
            machine: Coordinator::new(SessionTable::default(), own, Timestamp::default()),
            epoch: 0,
            durable: Vec::new(),
            unpersisted: VecDeque::new(),
            calls: Vec::new(),
            latest: SortedMap::new(),
            histories: SortedMap::new(),
        }
    }

    pub(super) fn has_no_connections(&self) -> bool {
        self.machine.table().owners().next().is_none()
    }

    fn history(&mut self, connection: ConnectionId) -> &mut History {
        self.histories.entry(connection).or_default()
    }

    fn persist_next(&mut self) {
        for record in self.unpersisted.pop_front().unwrap().1 {
            if let StateRecord::Header(_, header) = &record {
                self.history(header.connection).is_durably_offline |= !header.is_online();
            }
            self.durable.push(record.encode());
        }
    }
}

impl World {
    pub(super) fn run_round(&mut self) {
        self.step(Input::Round { down: Vec::new() });
        self.at(self.now + 1000, Self::run_round);
    }

    /// Starts a coordinator on a random node, from the durable records and some of the others.
    pub(super) fn fail_over(&mut self) {
        let kept = self.rng.index(self.cluster.unpersisted.len() + 1);
        self.note("write kept in a failover", kept > 0);
        self.note(
            "write lost in a failover",
            kept < self.cluster.unpersisted.len(),
        );
        let time = self.time();
        let cluster = &mut self.cluster;
        (0..kept).for_each(|_| cluster.persist_next());
        let mut table = SessionTable::default();
        cluster
            .durable
            .iter()
            .for_each(|it| table.apply(StateRecord::decode(it).unwrap()));
        let old = cluster.machine.table();
        let is_same = table.live_records().eq(old.live_records()) && table.bytes() == old.bytes();
        assert!(
            is_same || !cluster.unpersisted.is_empty(),
            "\nM8 is broken: a replay gives another table"
        );
        cluster.durable = table.live_records().map(|it| it.encode()).collect();
        cluster.unpersisted.clear();
        cluster.own = self.rng.pick(&self.nodes).unwrap().owner;
        cluster.machine = Coordinator::new(table, cluster.own, time);
        cluster.epoch += 1;
        self.step(Input::Tick);
    }

    /// Checks the sessions after all clients have left, and lets them expire.
    pub(super) fn check_final_state(&mut self) {
        for (client, session) in self.cluster.machine.table().sessions(None) {
            let it = &session.progress;
            let open = it.outgoing.len() + it.received.len() + it.intents.len();
            assert_eq!(open, 0, "\nM9 is broken: {client} is left with {it:?}");
        }
        self.now += u64::from(SESSION_EXPIRY_SECONDS) * 1000;
        self.run_for(2000);
        let table = self.cluster.machine.table();
        assert_eq!(
            (table.count(), table.bytes()),
            (0, 0),
            "\nM9 is broken: {table:?}"
        );
        for (id, it) in &self.cluster.histories {
            assert!(
                !it.awaits_will(),
                "\nM7 is broken: the will of {id:?} is lost"
            );
        }
    }

    fn step(&mut self, input: Input) {
        self.cluster.machine.handle(self.time(), input);
        while let Some(output) = self.cluster.machine.poll() {
            match output {
                Output::Persist(write, records) => self.persist(write, records),
                Output::Reply(call, reply) => self.reply(call.0 as usize, reply),
                Output::PublishWill(due) => self.publish_will(due),
                other => panic!("no client causes {other:?}"),
            }
        }
    }

    fn persist(&mut self, write: WriteId, records: Vec<StateRecord>) {
        self.cluster.unpersisted.push_back((write, records));
        if self.rare_fault(6) {
            self.in_epoch(0, Self::fail_over);
        }
        self.in_epoch(15, move |world| {
            while world
                .cluster
                .unpersisted
                .front()
                .is_some_and(|it| it.0 <= write)
            {
                world.cluster.persist_next();
            }
            world.step(Input::Persisted(write));
        });
    }

    fn reply(&mut self, call: usize, reply: Reply) {
        self.check_reply(call, &reply);
        if !self.fault(2) {
            self.within(10, move |world| {
                if let Some(on_reply) = world.cluster.calls[call].1.take() {
                    on_reply(world, Some(reply));
                }
            });
        }
    }

    fn check_reply(&mut self, call: usize, reply: &Reply) {
        let Cluster {
            calls,
            latest,
            histories,
            ..
        } = &mut self.cluster;
        let mut admit = |client: &ClientId, header: &SessionHeader| {
            let id = header.connection;
            let will = header.will.as_ref();
            let earlier = latest.insert(client.clone(), id).unwrap_or(id);
            let it = histories.entry(id).or_default();
            assert!(
                earlier == id || it.handed_out.is_empty(),
                "\nM7 is broken: {id:?} is admitted after its will"
            );
            it.has_prompt_will = will.is_some_and(|it| it.delay_seconds == 0);
            assert!(
                earlier == id || !histories[&earlier].awaits_will(),
                "\nM7 is broken: {id:?} is admitted before the will of {earlier:?}"
            );
        };
        match (&calls[call].0, reply) {
            (Request::Connect(connect), Reply::Session(session)) => {
                admit(&connect.client, &session.header);
            }
            (Request::Export(client), Reply::Session(session)) if session.header.is_online() => {
                admit(client, &session.header);
            }
            (
                Request::Save {
                    client, connection, ..
                },
                Reply::Done,
            ) => {
                assert_eq!(
                    latest[client], *connection,
                    "\nM8 is broken: a replaced connection has saved"
                );
            }
            (
                Request::Save {
                    client, connection, ..
                },
                _,
            ) => {
                let is_replaced = latest[client] != *connection;
                self.note("fenced save", is_replaced);
            }
            (
                Request::Disconnect {
                    connection,
                    disconnection,
                    ..
                },
                Reply::Done,
            ) if disconnection.discards_will => {
                let it = histories.entry(*connection).or_default();
                it.is_will_discarded = true;
                assert!(
                    it.handed_out.is_empty(),
                    "\nM7 is broken: {connection:?} leaves cleanly after its will"
                );
                self.note("will discarded", true);
            }
            _ => {}
        }
    }

    /// Stores a will under its id, which absorbs the repeat by a new coordinator.
    fn publish_will(&mut self, due: DueWill) {
        let id = due.connection;
        let epoch = self.cluster.epoch;
        let it = self.cluster.history(id);
        assert!(
            !it.is_will_discarded,
            "\nM7 is broken: the will of {id:?} follows a clean disconnect"
        );
        assert!(
            it.is_durably_offline,
            "\nM7 is broken: the will of {id:?} precedes its write"
        );
        assert!(
            it.handed_out.insert(epoch),
            "\nM7 is broken: the will of {id:?} is published twice"
        );
        let is_repeat = it.is_will_stored;
        self.note("will repeated by a new coordinator", is_repeat);
        self.in_epoch(40, move |world| {
            world.cluster.history(id).is_will_stored = true;
            if world.fault(5) {
                return world.fail_over();
            }
            world.in_epoch(20, move |world| {
                world.step(Input::WillPublished(due.client, id));
            });
        });
    }

    /// Schedules an event that a failover cancels.
    fn in_epoch(&mut self, delay_max: u64, event: impl FnOnce(&mut Self) + 'static) {
        let epoch = self.cluster.epoch;
        self.within(delay_max, move |world| {
            if world.cluster.epoch == epoch {
                event(world);
            }
        });
    }
}
