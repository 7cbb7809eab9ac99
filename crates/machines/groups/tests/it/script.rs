//! The scripting language of the coordinator scenarios.
//!
//! ```text
//! topic NAME COUNT                        a topic has COUNT partitions from now on
//! supersede OLD NEW                       the topic NEW replaces OLD
//! join GROUP WHO [by=server|P,P…] [topics=T,T…] [owns=N,N…] [instance=I] [session=S] [rebalance=S] [id-first]
//! sync GROUP WHO GENERATION [WHO=BYTES…]  beat GROUP WHO GENERATION
//! reconcile GROUP ID join|leave|restart|EPOCH [topics=T,T…] [owns=[T-P,T-P…]] [instance=I] [assignor=range] [rebalance=S]
//!           [pattern=P matches=T,T…]      a reconciling member's heartbeat
//! rematch GROUP ID pattern=P matches=T,T… targets GROUP
//! session GROUP SECONDS|-                 sets the session timeout of reconciling members
//! leave GROUP WHO…                        WHO may be instance:I
//! commit GROUP WHO@GENERATION|- T-P=OFFSET…
//! fetch GROUP [T-P…]    describe GROUP    list    delete GROUP
//! advance SECONDS       time passes, with a tick at each deadline
//! disk ok|hold|fail     the outcome of writes; `disk ok` and `disk fail` also complete held writes
//! restart               restarts the coordinator from the persisted records
//! options delay=S|retention=S|members=N|groups=N|memory=BYTES   at the start
//! ```
//!
//! A new member joins under its client name. The trace and later commands refer to its successive member ids
//! as NAME#1, NAME#2 and so on.

mod print;
mod reconcile;

use std::collections::VecDeque;
use std::fmt::Write;
use std::time::Duration;

use bytes::Bytes;
use groups::consumer_protocol::{encode_assignment, encode_subscription};
use groups::{
    CallId, Commit, CommitRequest, Coordinator, CoordinatorLoader, Error, FetchCommitsRequest,
    GroupReply, Input, JoinRequest, LeaveRequest, LeavingMember, MemberFence, MemberId,
    MemberSubscription, Options, Output, Request, StateRecord, SyncRequest, WriteId,
};
use model::{Instant, Offset, PartitionId, PartitionIndex, TopicId, TopicName};
use sorted::{SortedMap, SortedSet};

/// Runs the `> ` lines of `text`, and returns them with their output.
pub(crate) fn run(text: &str) -> String {
    let mut script = Script::new();
    for line in text.lines() {
        if let Some(command) = line.strip_prefix("> ") {
            writeln!(script.trace, "> {command}").unwrap();
            script.command(command);
        } else if line.starts_with("# ") || line.is_empty() {
            writeln!(script.trace, "{line}").unwrap();
        }
    }
    script.trace
}

#[derive(Clone, Copy, PartialEq)]
enum Disk {
    Ok,
    Hold,
    Fail,
}

struct Script {
    coordinator: Coordinator,
    groups_max: usize,
    /// The last quarter is reserved for existing groups.
    memory: usize,
    options: Options,
    now: Instant,
    disk: Disk,
    log: Vec<StateRecord>,
    held: VecDeque<(WriteId, Vec<StateRecord>)>,
    topics: SortedMap<String, (TopicId, u32)>,
    successions: Vec<(TopicId, TopicId)>,
    requests: Vec<String>,
    names: SortedMap<MemberId, String>,
    ids: SortedMap<String, MemberId>,
    processes: u64,
    trace: String,
}

impl Script {
    fn new() -> Self {
        let options = Options::default();
        Self {
            groups_max: usize::MAX,
            memory: usize::MAX,
            coordinator: CoordinatorLoader::new().start(Instant::ZERO, options.clone(), 0, []),
            options,
            now: Instant::ZERO,
            disk: Disk::Ok,
            log: Vec::new(),
            held: VecDeque::new(),
            topics: SortedMap::new(),
            successions: Vec::new(),
            requests: Vec::new(),
            names: SortedMap::new(),
            ids: SortedMap::new(),
            processes: 0,
            trace: String::new(),
        }
    }

    fn command(&mut self, command: &str) {
        let words: Vec<&str> = command.split_whitespace().collect();
        match words[..] {
            ["topic", name, count] => self.topic(name, count.parse().unwrap()),
            ["supersede", old, new] => self.supersede(old, new),
            ["advance", seconds] => self.advance(self.now.after(duration(seconds))),
            ["disk", what] => self.set_disk(what),
            ["options", ref pairs @ ..] => self.set_options(pairs),
            ["restart"] => self.restart(),
            ["targets", group] => self.print_targets(group),
            _ => {
                let request = self.request(&words);
                let token = CallId(self.requests.len() as u64);
                let subject = words.get(2).map_or(String::new(), |who| format!(" {who}"));
                self.requests.push(format!("{}{subject}", words[0]));
                self.handle(Input::Request { token, request });
            }
        }
    }

    fn request(&self, words: &[&str]) -> Request {
        let group = words.get(1).map(|name| name.parse().unwrap());
        match (words, group) {
            (["join", _, who, rest @ ..], Some(group)) => Request::Join(JoinRequest {
                group,
                ..self.join(who, rest)
            }),
            (["sync", _, who, generation, shares @ ..], Some(group)) => {
                Request::Sync(SyncRequest {
                    group,
                    fence: self.fence(who, generation),
                    protocol: None,
                    assignments: shares.iter().map(|share| self.share(share)).collect(),
                })
            }
            (["beat", _, who, generation], Some(group)) => Request::Heartbeat {
                group,
                fence: self.fence(who, generation),
            },
            (["reconcile", _, who, epoch, rest @ ..], Some(group)) => {
                self.reconcile(group, who, epoch, rest)
            }
            (["rematch", _, who, rest @ ..], Some(group)) => self.rematch(group, who, rest),
            (["session", _, seconds], Some(group)) => {
                let value = (*seconds != "-").then(|| duration(seconds));
                Request::SetTimings(group, vec![(groups::TimingSetting::SessionTimeout, value)])
            }
            (["leave", _, who @ ..], Some(group)) => {
                let members = who.iter().map(|who| self.departure(who)).collect();
                Request::Leave(LeaveRequest { group, members })
            }
            (["commit", _, who, rows @ ..], Some(group)) => Request::Commit(CommitRequest {
                group,
                fence: who
                    .split_once('@')
                    .map(|(who, generation)| self.fence(who, generation)),
                offsets: rows.iter().map(|row| self.commit(row)).collect(),
            }),
            (["fetch", _, rows @ ..], Some(group)) => {
                let partitions = rows.iter().map(|row| self.partition(row)).collect();
                let partitions = (!rows.is_empty()).then_some(partitions);
                Request::FetchCommits(FetchCommitsRequest { group, partitions })
            }
            (["describe", _], Some(group)) => Request::Describe(group),
            (["delete", _], Some(group)) => Request::DeleteGroup(group),
            (["list"], None) => Request::List,
            _ => panic!("no such command: {words:?}"),
        }
    }

    fn join(&self, who: &str, rest: &[&str]) -> JoinRequest {
        let options = options(rest);
        let list = |key| {
            options
                .get(key)
                .into_iter()
                .flat_map(|list| list.split(','))
        };
        let topics: SortedSet<TopicName> =
            list("topics").map(|name| name.parse().unwrap()).collect();
        let metadata = if options.contains_key("owns") {
            owning(&topics, list("owns"))
        } else {
            Bytes::from(format!("{who} wants {topics:?}").replace("TopicName", ""))
        };
        let subscription = match options.get("by") {
            None | Some(&"server") => MemberSubscription::ByServer { topics },
            Some(_) => MemberSubscription::ByClient {
                protocol_type: (*options.get("type").unwrap_or(&"consumer")).into(),
                protocols: list("by")
                    .map(|name| (name.into(), metadata.clone()))
                    .collect(),
                topics,
            },
        };
        JoinRequest {
            group: "unset".parse().unwrap(),
            member: who.contains('#').then(|| self.id(who)),
            instance: options.get("instance").map(|name| name.parse().unwrap()),
            client: who.into(),
            host: "10.0.0.1".into(),
            session_timeout: duration(options.get("session").unwrap_or(&"10")),
            rebalance_timeout: duration(options.get("rebalance").unwrap_or(&"30")),
            subscription,
            member_id_required: options.contains_key("id-first"),
        }
    }

    /// Parses `NAME#N`, or `NAME#N/INSTANCE` for a static member.
    fn fence(&self, who: &str, generation: &str) -> MemberFence {
        let (who, instance) = who
            .split_once('/')
            .map_or((who, None), |(w, i)| (w, Some(i)));
        MemberFence {
            member: self.id(who),
            instance: instance.map(|name| name.parse().unwrap()),
            generation: generation.parse().unwrap(),
        }
    }

    fn departure(&self, who: &str) -> LeavingMember {
        match who.strip_prefix("instance:") {
            Some(name) => LeavingMember {
                member: None,
                instance: Some(name.parse().unwrap()),
            },
            None => LeavingMember {
                member: Some(self.id(who)),
                instance: None,
            },
        }
    }

    fn share(&self, share: &str) -> (MemberId, Bytes) {
        let (who, bytes) = share.split_once('=').unwrap();
        (self.id(who), Bytes::copy_from_slice(bytes.as_bytes()))
    }

    fn commit(&self, row: &str) -> (PartitionId, Commit) {
        let (partition, offset) = row.split_once('=').unwrap();
        let offset = Offset::new(offset.parse().unwrap()).unwrap();
        (
            self.partition(partition),
            Commit {
                offset,
                leader_epoch: None,
                metadata: "".into(),
            },
        )
    }

    fn partition(&self, text: &str) -> PartitionId {
        let (topic, index) = text.rsplit_once('-').unwrap();
        let (topic, _) = self.topics[topic];
        PartitionId {
            topic,
            index: PartitionIndex(index.parse().unwrap()),
        }
    }

    /// Resolves a script name to a member id. An unknown name becomes an id that was never issued.
    fn id(&self, who: &str) -> MemberId {
        self.ids
            .get(who)
            .cloned()
            .unwrap_or_else(|| who.parse().unwrap())
    }

    fn topic(&mut self, name: &str, count: u32) {
        let fresh = self.topics.len() as u8 + 1;
        let topic = match self.topics.get(name) {
            Some((topic, _)) => *topic,
            None => TopicId::from_bytes([fresh; 16]),
        };
        self.topics.insert(name.to_owned(), (topic, count));
        self.handle(Input::PartitionsChanged {
            topic,
            name: name.parse().unwrap(),
            count,
        });
    }

    fn supersede(&mut self, old: &str, new: &str) {
        let topic = self.topics[old].0;
        let next = self.topics[new].0;
        self.successions.push((topic, next));
        self.handle(Input::Superseded { topic, next });
    }

    fn advance(&mut self, until: Instant) {
        while let Some(deadline) = self.coordinator.deadline().filter(|at| *at <= until) {
            self.now = self.now.max(deadline);
            self.handle(Input::Tick);
        }
        self.now = until;
        self.handle(Input::Tick);
    }

    fn set_disk(&mut self, what: &str) {
        self.disk = match what {
            "ok" => Disk::Ok,
            "hold" => Disk::Hold,
            "fail" => Disk::Fail,
            _ => panic!("no such disk: {what}"),
        };
        for (ticket, records) in std::mem::take(&mut self.held) {
            self.end_write(ticket, records);
        }
    }

    fn end_write(&mut self, ticket: WriteId, records: Vec<StateRecord>) {
        match self.disk {
            Disk::Ok => {
                self.log.extend(records);
                self.handle(Input::Persisted { ticket });
            }
            Disk::Fail => self.handle(Input::PersistFailed { ticket }),
            Disk::Hold => self.held.push_back((ticket, records)),
        }
    }

    fn set_options(&mut self, pairs: &[&str]) {
        for pair in pairs {
            match pair.split_once('=').unwrap() {
                ("delay", seconds) => self.options.initial_rebalance_delay = duration(seconds),
                ("retention", seconds) => self.options.commit_retention = duration(seconds),
                ("members", count) => self.options.members_max = count.parse().unwrap(),
                ("groups", count) => self.groups_max = count.parse().unwrap(),
                ("memory", bytes) => self.memory = bytes.parse().unwrap(),
                _ => panic!("no such option: {pair}"),
            }
        }
        self.restart();
    }

    fn restart(&mut self) {
        self.held.clear();
        self.processes += 1;
        let mut loader = CoordinatorLoader::new();
        for record in &self.log {
            let key = record.key();
            let value = record.value();
            loader.apply(StateRecord::decode(&key, value.as_deref()).unwrap());
        }
        for (topic, next) in &self.successions {
            loader.supersede(*topic, *next);
        }
        let topics = self.topics.iter().filter(|(_, (_, count))| *count > 0);
        let topics = topics.map(|(name, (topic, count))| (*topic, name.parse().unwrap(), *count));
        self.coordinator = loader.start(self.now, self.options.clone(), self.processes, topics);
        self.drain();
    }

    fn handle(&mut self, input: Input) {
        let groups = self.coordinator.group_count();
        let bytes = self.coordinator.bytes();
        self.coordinator.set_room(groups::GrowthAllowance {
            groups: self.groups_max.saturating_sub(groups),
            new_group_bytes: (self.memory / 4 * 3).saturating_sub(bytes),
            bytes: self.memory.saturating_sub(bytes),
        });
        self.coordinator.handle(self.now, input);
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(output) = self.coordinator.poll() {
            match output {
                Output::Persist { ticket, records } => {
                    for record in &records {
                        let line = self.record(record);
                        writeln!(self.trace, "  {:>6} store {line}", self.clock()).unwrap();
                    }
                    self.end_write(ticket, records);
                }
                Output::Reply { token, result } => self.reply(token, &result),
            }
        }
    }

    fn reply(&mut self, token: CallId, result: &Result<GroupReply, Error>) {
        self.learn_ids(token, result);
        let request = self.requests[usize::try_from(token.0).unwrap()].clone();
        let answer = match result {
            Ok(answer) => self.answer(answer),
            Err(Error::MemberIdRequired(id)) => format!("member_id_required {}", self.name(id)),
            Err(error) => crate::error_name(error),
        };
        writeln!(self.trace, "  {:>6} {request}: {answer}", self.clock()).unwrap();
    }

    fn learn_ids(&mut self, token: CallId, result: &Result<GroupReply, Error>) {
        let id = match result {
            Ok(GroupReply::Joined(joined)) => &joined.member,
            Err(Error::MemberIdRequired(id)) => id,
            _ => return,
        };
        if self.names.contains_key(id) {
            return;
        }
        let request = &self.requests[usize::try_from(token.0).unwrap()];
        let who = request.rsplit(' ').next().unwrap();
        let client = who.split('#').next().unwrap();
        let name = (1..)
            .map(|n| format!("{client}#{n}"))
            .find(|name| !self.ids.contains_key(name));
        let name = name.unwrap();
        self.names.insert(id.clone(), name.clone());
        self.ids.insert(name, id.clone());
    }
}

/// Encodes a subscription of version 1, whose member owns these partitions of each topic.
fn owning<'a>(topics: &SortedSet<TopicName>, indexes: impl Iterator<Item = &'a str>) -> Bytes {
    let indexes = SortedSet::from_iter(indexes.map(|it| PartitionIndex(it.parse().unwrap())));
    let owned = topics.iter().map(|topic| (topic.clone(), indexes.clone()));
    let subscription = encode_subscription(topics);
    let owned = encode_assignment(&owned.collect());
    [&[0, 1], &subscription[2..], &owned[2..]].concat().into()
}

fn options<'a>(words: &[&'a str]) -> SortedMap<&'a str, &'a str> {
    let pairs = words.iter();
    pairs
        .map(|word| word.split_once('=').unwrap_or((word, "")))
        .collect()
}

fn duration(seconds: &str) -> Duration {
    Duration::from_secs_f64(seconds.trim_end_matches('s').parse().unwrap())
}
