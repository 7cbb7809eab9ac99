//! The rules that explain why a group does not advance. Each rule yields at most one finding, which names the first
//! case that the rule found.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use broker_api::{DiagnosticFinding, GroupCommit, GroupDescription, GroupMember};
use model::limits::GROUP_STALL_TIME;
use model::{PartitionIndex, Timestamp, TopicName};

use crate::message::survey::StalledPartition;
use crate::queues;

/// A group counts as in use for this long after a commit by a non-member. Such clients are legitimate: a consumer that
/// chooses its own partitions never joins, and stream processors commit only at their checkpoints.
const OUTSIDE_COMMIT_INTERVAL_MAX: Duration = Duration::from_secs(5 * 60);

pub(super) struct DiagnosisInput<'a> {
    pub(super) group: &'a GroupDescription,
    pub(super) lagging: Vec<LaggingPartition<'a>>,
    /// The stalled partitions. May include partitions that the caller must not see, and stalls whose records have since
    /// been committed.
    pub(super) stalls: Vec<StalledPartition>,
    pub(super) idle_members: usize,
    /// The time of the last commit by a client that has not joined the group.
    pub(super) outside_commit: Option<Timestamp>,
    pub(super) now: Timestamp,
}

pub(super) struct LaggingPartition<'a> {
    pub(super) position: &'a GroupCommit,
    /// The timestamp of the first uncommitted record.
    pub(super) oldest: Option<Timestamp>,
    /// True if the first uncommitted record is from before a change of mode or partitions.
    pub(super) is_predecessor: bool,
    /// True if the partition has records from after the topic's latest change of mode or partitions.
    pub(super) has_newer: bool,
    pub(super) is_gossip: bool,
}

type Owners<'a> = HashMap<(&'a TopicName, PartitionIndex), &'a GroupMember>;

impl<'a> DiagnosisInput<'a> {
    /// Returns the findings, most important first.
    pub(super) fn findings(mut self) -> Vec<DiagnosticFinding> {
        if let Some(queue) = &self.group.queue {
            let unavailable = self.partition_unavailable().into_iter();
            return unavailable.chain(queues::findings(queue)).collect();
        }
        if self.group.members.is_empty() {
            let findings = [self.partition_unavailable(), self.no_members()];
            return findings.into_iter().flatten().collect();
        }
        self.drop_unmatched_stalls();
        let owners = self.owners();
        let findings = [
            self.partition_unavailable(),
            self.member_silent(&owners),
            self.not_committing(),
            self.shared_name(),
            self.rebalancing(),
            self.waiting_for_handover(&owners),
            self.waiting_for_predecessor(),
            self.unassigned(),
            self.idle_members(),
        ];
        findings.into_iter().flatten().collect()
    }

    /// Drops the stalls in partitions that the report does not list as lagging, and those whose record has since been
    /// committed.
    fn drop_unmatched_stalls(&mut self) {
        let mut first = HashMap::new();
        for LaggingPartition { position: it, .. } in &self.lagging {
            let offset = first.entry((&it.topic, it.partition)).or_insert(it.offset);
            *offset = it.offset.min(*offset);
        }
        self.stalls.retain(|stall| {
            let first = first.get(&(&stall.topic, stall.partition));
            first.is_some_and(|offset| *offset <= stall.offset)
        });
    }

    fn owners(&self) -> Owners<'a> {
        let mut owners = Owners::new();
        for member in &self.group.members {
            for (topic, partitions) in &member.partitions {
                owners.extend(partitions.iter().map(|index| ((topic, *index), member)));
            }
        }
        owners
    }

    fn is_stable(&self) -> bool {
        self.group.state == "stable"
    }

    fn partition_unavailable(&self) -> Option<DiagnosticFinding> {
        let positions = self.group.positions();
        let mut unknown = positions.filter_map(|it| Some((it, it.reason.as_ref()?)));
        let (position, why) = unknown.next()?;
        let place = place(position);
        let more = others(unknown.count(), "partition");
        Some(DiagnosticFinding {
            reason: "partition_unavailable",
            message: format!("The group cannot read {place}{more}: {why}."),
            advice: "Start or reconnect the nodes with the partition's replicas.".to_owned(),
        })
    }

    fn no_members(&self) -> Option<DiagnosticFinding> {
        if self.outside_commit > Some(self.now.before(OUTSIDE_COMMIT_INTERVAL_MAX)) {
            return None;
        }
        let topics = HashSet::<_>::from_iter(self.lagging.iter().map(|it| &it.position.topic));
        let topic = topics.iter().min()?;
        let more = others(topics.len() - 1, "topic");
        Some(DiagnosticFinding {
            reason: "no_members",
            message: format!(
                "The group has unread messages in topic '{topic}'{more}, but no members."
            ),
            advice:
                "Start a consumer in this group, or delete the group if it is no longer needed."
                    .to_owned(),
        })
    }

    fn member_silent(&self, owners: &Owners<'_>) -> Option<DiagnosticFinding> {
        let long_ago = self.now.before(GROUP_STALL_TIME);

        // A member that is blocked in a long poll also sends no requests, so it must not count as silent. It may be
        // waiting because its messages are new, or because another member still holds them.
        let awaited = self.stalls.iter().filter(|stall| {
            let owner = owners.get(&(&stall.topic, stall.partition));
            stall.is_awaited && owner.is_some_and(|owner| name(owner) != stall.consumer)
        });
        let awaited = HashSet::<_>::from_iter(awaited.map(|it| (&it.topic, it.partition)));

        let overdue = self
            .lagging
            .iter()
            .filter(|it| it.oldest.is_some_and(|time| time <= long_ago));
        let mut silent = HashMap::new();
        for LaggingPartition { position, .. } in overdue {
            let key = (&position.topic, position.partition);
            if let Some(owner) = owners.get(&key).filter(|_| !awaited.contains(&key))
                && let Some(heard) = owner.heard.filter(|heard| *heard <= long_ago)
            {
                silent.entry(name(owner)).or_insert((position, heard));
            }
        }

        let (consumer, (position, heard)) = silent.iter().min_by_key(|(name, _)| **name)?;
        let silence = self.now.as_millis().abs_diff(heard.as_millis());
        Some(DiagnosticFinding {
            reason: "member_silent",
            message: format!(
                "Consumer '{consumer}'{} has not polled or committed for {}, while {} has unread messages.",
                others(silent.len() - 1, "consumer"),
                rough(Duration::from_millis(silence)),
                place(position),
            ),
            advice: "Restart the consumer if it hangs; otherwise its partitions move only when its session times out."
                .to_owned(),
        })
    }

    fn not_committing(&self) -> Option<DiagnosticFinding> {
        let mut stalls = self.stalls.iter().filter(|it| it.age >= GROUP_STALL_TIME);
        let stall = stalls.next()?;
        Some(DiagnosticFinding {
            reason: "not_committing",
            message: format!(
                "Consumer '{}' has not committed offset {} in partition {} of topic '{}', first delivered {} ago{}.",
                stall.consumer,
                stall.offset,
                stall.partition,
                stall.topic,
                rough(stall.age),
                others(stalls.count(), "stalled partition"),
            ),
            advice: "Check the consumer's log: the message at that offset, or one delivered with it, may be failing."
                .to_owned(),
        })
    }

    fn shared_name(&self) -> Option<DiagnosticFinding> {
        let mut shared = self.group.members.iter().filter(|member| member.is_shared);
        let consumer = name(shared.next()?);
        let more = others(shared.count(), "name");
        Some(DiagnosticFinding {
            reason: "shared_name",
            message: format!(
                "Two programs use the consumer name '{consumer}'{more}, so both get the same messages."
            ),
            advice: "Give each program its own consumer name.".to_owned(),
        })
    }

    fn rebalancing(&self) -> Option<DiagnosticFinding> {
        let members = self.group.members.iter().filter(|_| !self.is_stable());
        let heard = members.clone().filter(|member| member.heard.is_some());
        let slowest = match heard.min_by_key(|member| member.heard) {
            Some(member) => format!("; consumer '{}' has been silent longest", name(member)),
            None => members.map(|_| String::new()).next()?,
        };
        Some(DiagnosticFinding {
            reason: "rebalancing",
            message: format!(
                "The group is reassigning its partitions, and waits for every member to poll again{slowest}."
            ),
            advice: "If this lasts or repeats, look for a consumer that restarts or exceeds its session timeout."
                .to_owned(),
        })
    }

    fn waiting_for_handover(&self, owners: &Owners<'_>) -> Option<DiagnosticFinding> {
        let awaited = self.stalls.iter().filter(|stall| stall.is_awaited);
        let mut waits = awaited.filter_map(|stall| {
            let owner = name(owners.get(&(&stall.topic, stall.partition))?);
            (owner != stall.consumer).then_some((owner, stall))
        });
        let (owner, stall) = waits.next()?;
        let holder = &stall.consumer;
        let more = others(waits.count(), "partition");
        Some(DiagnosticFinding {
            reason: "waiting_for_handover",
            message: format!(
                "Consumer '{owner}' waits for partition {} of topic '{}'{more}, in which '{holder}' has uncommitted messages.",
                stall.partition, stall.topic,
            ),
            advice: format!("Let consumer '{holder}' finish and commit, or stop it."),
        })
    }

    fn waiting_for_predecessor(&self) -> Option<DiagnosticFinding> {
        let current = self.lagging.iter().filter(|it| it.has_newer);
        let waiting = HashSet::<_>::from_iter(current.map(|it| &it.position.topic));
        let earlier = self
            .lagging
            .iter()
            .filter(|it| it.is_predecessor)
            .map(|it| it.position);
        let mut blocking = earlier.filter(|it| waiting.contains(&it.topic));
        let place = place(blocking.next()?);
        let more = blocking.count();
        Some(DiagnosticFinding {
            reason: "waiting_for_predecessor",
            message: format!(
                "Newer messages wait until the group commits those from before a change of mode or partitions in {place}{}.",
                others(more, "partition"),
            ),
            advice:
                "Keep the consumers running; they continue with the newer messages by themselves."
                    .to_owned(),
        })
    }

    fn unassigned(&self) -> Option<DiagnosticFinding> {
        let held = self.group.members.iter().flat_map(|it| &it.partitions);
        let read = HashSet::<_>::from_iter(held.map(|(topic, _)| topic));
        let lagging = self.lagging.iter().map(|it| &it.position.topic);
        let topics = HashSet::<_>::from_iter(lagging.filter(|topic| !read.contains(topic)));
        let topic = topics.iter().min().filter(|_| self.is_stable())?;
        Some(DiagnosticFinding {
            reason: "unassigned",
            message: format!(
                "The group has unread messages in topic '{topic}'{}, which no member reads.",
                others(topics.len() - 1, "topic"),
            ),
            advice: format!("Start a consumer of topic '{topic}' in this group."),
        })
    }

    fn idle_members(&self) -> Option<DiagnosticFinding> {
        let idle = self.idle_members;
        let members = self.group.members.len();
        // Any busy group has some lag, so only a backlog of old messages shows that more readers would help.
        let long_ago = self.now.before(GROUP_STALL_TIME);
        let mut lagging = self.lagging.iter().filter(|_| idle > 0 && self.is_stable());
        let behind = lagging.find(|it| it.oldest.is_none_or(|time| time <= long_ago))?;
        let topic = &behind.position.topic;
        Some(DiagnosticFinding {
            reason: "idle_members",
            message: format!(
                "Topic '{topic}' has unread messages, but too few partitions to give {idle} of the {members} members any."
            ),
            advice: if behind.is_gossip {
                "Publish through more nodes, because a gossip topic has one partition per node."
                    .to_owned()
            } else {
                format!("Give topic '{topic}' at least {members} partitions.")
            },
        })
    }
}

fn name(member: &GroupMember) -> &str {
    member.consumer.as_ref().unwrap_or(&member.member_id)
}

fn place(position: &GroupCommit) -> String {
    let partition = position.partition;
    let topic = &position.topic;
    format!("partition {partition} of topic '{topic}'")
}

/// Formats the number of further cases, such as ` (and 2 more topics)`.
fn others(count: usize, noun: &str) -> String {
    match count {
        0 => String::new(),
        1 => format!(" (and 1 more {noun})"),
        _ => format!(" (and {count} more {noun}s)"),
    }
}

fn rough(time: Duration) -> String {
    match time.as_secs() {
        seconds @ ..120 => format!("{seconds} seconds"),
        seconds @ ..7200 => format!("{} minutes", seconds / 60),
        seconds => format!("{} hours", seconds / 3600),
    }
}
