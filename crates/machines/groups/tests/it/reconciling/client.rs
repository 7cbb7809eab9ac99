//! A consumer that follows its protocol.

use std::time::Duration;

use groups::{
    Error, GroupName, GroupReply, JoinRequest, LeaveRequest, LeavingMember, MemberEpoch,
    MemberFence, MemberId, MemberSubscription, ReconcileRequest, Request, TimingSetting,
};
use model::{Instant, PartitionId, TopicName};
use sorted::SortedSet;

use super::RECONCILING;

const SESSION: Duration = TimingSetting::SessionTimeout.default_value();
/// Longer than any history. A member that overruns it still reads its partitions, as it would with Kafka.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(super) struct Client {
    index: usize,
    process: usize,
    /// A bit for each subscribed topic.
    pub(super) topics: u8,
    member: Option<MemberId>,
    /// The epoch or generation; 0 if the client must join.
    epoch: u32,
    pub(super) reading: SortedSet<PartitionId>,
    /// The latest assignment of a reconciling client.
    assigned: SortedSet<PartitionId>,
    /// The topics and partitions that the coordinator is known to have heard.
    reported: Option<(u8, SortedSet<PartitionId>)>,
    /// The time at which the client sent the last request that renewed its session.
    renewed: Option<Instant>,
}

impl Client {
    pub(super) fn new(index: usize, process: usize) -> Self {
        Self {
            index,
            process,
            topics: 3,
            member: (index < RECONCILING).then(|| format!("m{index}.{process}").parse().unwrap()),
            ..Self::default()
        }
    }

    pub(super) fn restart(&mut self) {
        *self = Self::new(self.index, self.process + 1);
    }

    pub(super) fn next_request(&mut self) -> Request {
        if self.index < RECONCILING {
            let epoch = match self.epoch {
                0 => MemberEpoch::Joining,
                epoch => MemberEpoch::Current(epoch),
            };
            return self.heartbeat(epoch);
        }
        let is_subscribed = self
            .reported
            .as_ref()
            .is_some_and(|(topics, _)| *topics == self.topics);
        match self
            .member
            .clone()
            .filter(|_| self.epoch > 0 && is_subscribed)
        {
            Some(member) => Request::Heartbeat {
                group: group(),
                fence: MemberFence {
                    member,
                    instance: None,
                    generation: self.epoch,
                },
            },
            None => self.join(),
        }
    }

    /// Returns the last request of the process.
    pub(super) fn leave(&mut self) -> Request {
        let request = match self.index {
            0 | 1 => self.heartbeat(MemberEpoch::Restarting),
            ..RECONCILING => self.heartbeat(MemberEpoch::Leaving),
            _ => Request::Leave(LeaveRequest {
                group: group(),
                members: vec![LeavingMember {
                    member: self.member.clone(),
                    instance: None,
                }],
            }),
        };
        self.restart();
        request
    }

    pub(super) fn revoke(&mut self) {
        if self.index < RECONCILING {
            self.reading.retain(|it| self.assigned.contains(it));
        }
    }

    /// Stops reading once the coordinator may have ended the session.
    pub(super) fn check_session(&mut self, now: Instant) {
        if self
            .renewed
            .take_if(|it| it.after(SESSION) <= now)
            .is_some()
        {
            self.give_up();
        }
    }

    /// `None` stands for a lost reply.
    pub(super) fn on_reply(&mut self, sent: Instant, reply: Option<Result<GroupReply, Error>>) {
        match reply {
            Some(Ok(GroupReply::Reconciled(reply))) => {
                self.assigned = reply.partitions.iter().copied().collect();
                self.reading.extend(&self.assigned);
                self.epoch = reply.epoch;
                self.renewed = Some(sent);
            }
            Some(Ok(GroupReply::Joined(reply))) => {
                self.reading = reply
                    .partitions
                    .iter()
                    .flat_map(|it| it.iter().copied())
                    .collect();
                self.member = Some(reply.member);
                self.epoch = reply.generation;
                self.renewed = Some(sent);
            }
            Some(Ok(_)) => self.renewed = Some(sent),
            None | Some(Err(Error::NotPersisted | Error::UnreleasedInstance)) => {
                self.reported = None;
            }
            Some(Err(error)) => {
                if self.index >= RECONCILING && error == Error::UnknownMember {
                    self.member = None;
                }
                self.give_up();
            }
        }
    }

    fn give_up(&mut self) {
        self.epoch = 0;
        self.reported = None;
        self.reading.clear();
    }

    /// Sends only the fields that have changed. Clients 0 and 1 are static.
    fn heartbeat(&mut self, epoch: MemberEpoch) -> Request {
        let before = self.reported.replace((self.topics, self.reading.clone()));
        let heartbeat = Box::new(ReconcileRequest {
            group: group(),
            member: self.member.clone(),
            instance: (self.index < 2).then(|| format!("i{}", self.index).parse().unwrap()),
            epoch,
            client: "".into(),
            host: "".into(),
            rebalance_timeout: Some(REBALANCE_TIMEOUT),
            rack: None,
            assignor: None,
            names: before
                .as_ref()
                .is_none_or(|(it, _)| *it != self.topics)
                .then(|| self.names()),
            pattern: None,
            owned: before
                .is_none_or(|(_, it)| it != self.reading)
                .then(|| self.reading.clone()),
        });
        Request::Reconcile {
            heartbeat,
            handed_over: None,
        }
    }

    fn join(&mut self) -> Request {
        self.give_up();
        self.reported = Some((self.topics, SortedSet::new()));
        let topics = self.names();
        Request::Join(JoinRequest {
            group: group(),
            member: self.member.clone(),
            instance: None,
            client: "".into(),
            host: "".into(),
            session_timeout: SESSION,
            rebalance_timeout: REBALANCE_TIMEOUT,
            subscription: match self.index {
                RECONCILING => MemberSubscription::ByClient {
                    protocol_type: "consumer".into(),
                    protocols: vec![("range".into(), "".into())],
                    topics,
                },
                _ => MemberSubscription::ByServer { topics },
            },
            member_id_required: false,
        })
    }

    fn names(&self) -> SortedSet<TopicName> {
        (0..2)
            .filter(|it| self.topics >> it & 1 == 1)
            .map(name)
            .collect()
    }
}

pub(super) fn name(topic: usize) -> TopicName {
    format!("t{topic}").parse().unwrap()
}

fn group() -> GroupName {
    "g".parse().unwrap()
}
