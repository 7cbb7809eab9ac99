//! Formats responses and records for the trace.

use std::fmt::Write;

use groups::{
    Assignment, Commit, Description, Error, GroupReply, JoinReply, MemberId, ReconcilingMember,
    StateRecord, Summary,
};
use model::{Instant, PartitionId};

use super::Script;

impl Script {
    pub(super) fn answer(&self, answer: &GroupReply) -> String {
        match answer {
            GroupReply::Joined(joined) => self.joined(joined),
            GroupReply::Synced(synced) => format!("ok{}", self.assignment(&synced.assignment)),
            GroupReply::Alive(alive) => {
                let partitions = alive.partitions.as_ref().map(|p| self.partitions(p));
                format!(
                    "generation {}{}",
                    alive.generation,
                    partitions.unwrap_or_default()
                )
            }
            GroupReply::Reconciled(reply) => {
                let settled = if reply.is_settled { ", settled" } else { "" };
                format!(
                    "epoch {}{}{settled}",
                    reply.epoch,
                    self.partitions(&reply.partitions)
                )
            }
            GroupReply::Rematched { is_changed } => format!("changed: {is_changed}"),
            GroupReply::Left(results) => {
                let codes = results.iter().map(|(_, result)| code(result));
                codes.collect::<Vec<_>>().join(", ")
            }
            GroupReply::Committed(rows) => {
                let rows = rows
                    .iter()
                    .map(|(id, r)| format!("{} {}", self.partition_name(*id), code(r)));
                rows.collect::<Vec<_>>().join(", ")
            }
            GroupReply::Commits(rows) => {
                let row = |(id, commit): &(PartitionId, Option<Commit>)| {
                    let offset = commit
                        .as_ref()
                        .map_or_else(|| "none".into(), |c| c.offset.to_string());
                    format!("{}={offset}", self.partition_name(*id))
                };
                format!("[{}]", rows.iter().map(row).collect::<Vec<_>>().join(" "))
            }
            GroupReply::Description(group) => self.description(group),
            GroupReply::List(groups) => {
                let row = |g: &Summary| format!("{} {} {}", g.group, g.state.as_str(), g.members);
                format!(
                    "[{}]",
                    groups.iter().map(row).collect::<Vec<_>>().join(", ")
                )
            }
            GroupReply::Configured => "ok".into(),
            GroupReply::Deleted => "deleted".into(),
        }
    }

    pub(super) fn joined(&self, joined: &JoinReply) -> String {
        let mut text = format!(
            "{} generation {}",
            self.name(&joined.member),
            joined.generation
        );
        if let Some(protocol) = &joined.protocol {
            write!(text, ", {protocol} led by {}", self.name(&joined.leader)).unwrap();
        }
        for member in &joined.members {
            let metadata = String::from_utf8_lossy(&member.metadata).into_owned();
            write!(
                text,
                "\n           {}: {metadata}",
                self.name(&member.member)
            )
            .unwrap();
        }
        if joined.skip_assignment {
            text.push_str(", skip assignment");
        }
        text + &joined
            .partitions
            .as_ref()
            .map_or(String::new(), |p| self.partitions(p))
    }

    pub(super) fn description(&self, group: &Description) -> String {
        let mut text = format!(
            "{} generation {}, {} commits, leader {}",
            group.state.as_str(),
            group.generation,
            group.commits,
            group
                .leader
                .as_ref()
                .map_or_else(|| "none".into(), |id| self.name(id)),
        );
        for member in &group.members {
            let share = self.assignment(&member.assignment);
            write!(text, "\n           {}{share}", self.name(&member.member)).unwrap();
        }
        text
    }

    pub(super) fn record(&self, record: &StateRecord) -> String {
        match record {
            StateRecord::Commit {
                group,
                partition,
                value,
            }
            | StateRecord::Staged {
                group,
                partition,
                value,
                ..
            } => {
                let value = value
                    .as_ref()
                    .map_or_else(|| "nothing".into(), |c| c.offset.to_string());
                format!("{group} {} = {value}", self.partition_name(*partition))
            }
            StateRecord::Member {
                group,
                member,
                value,
            } => {
                let state = value
                    .as_ref()
                    .map_or_else(|| "nothing".to_owned(), |it| self.reconciling(it));
                format!("{group} {} = {state}", self.name(member))
            }
            StateRecord::Timing {
                group,
                timing,
                value,
            } => format!("{group} {timing:?} = {value:?}"),
            StateRecord::Membership { group, value: None } => format!("{group} = nothing"),
            StateRecord::Membership {
                group,
                value: Some(members),
            } => format!(
                "{group} generation {}, {} members, assigned by {:?}",
                members.generation,
                members.members.len(),
                members.assigner,
            ),
        }
    }

    fn reconciling(&self, state: &ReconcilingMember) -> String {
        let mut text = format!(
            "epoch {}{}",
            state.epoch,
            if state.is_away { ", away" } else { "" }
        );
        for held in &state.held {
            let revoked = if held.is_revoked { " revoked" } else { "" };
            write!(text, ", {}{revoked}", self.partition_name(held.partition)).unwrap();
        }
        text
    }

    pub(super) fn assignment(&self, assignment: &Assignment) -> String {
        match assignment {
            Assignment::None => String::new(),
            Assignment::Opaque(bytes) => format!(" bytes {:?}", String::from_utf8_lossy(bytes)),
            Assignment::Partitions(partitions) => self.partitions(partitions),
        }
    }

    pub(super) fn partitions(&self, partitions: &[PartitionId]) -> String {
        let names: Vec<String> = partitions.iter().map(|p| self.partition_name(*p)).collect();
        format!(" [{}]", names.join(" "))
    }

    pub(super) fn partition_name(&self, partition: PartitionId) -> String {
        let topic = self
            .topics
            .iter()
            .find(|(_, (id, _))| *id == partition.topic);
        format!("{}-{}", topic.unwrap().0, partition.index)
    }

    pub(super) fn name(&self, id: &MemberId) -> String {
        self.names
            .get(id)
            .cloned()
            .unwrap_or_else(|| id.to_string())
    }

    pub(super) fn clock(&self) -> String {
        format!("{:.1}s", self.now.since(Instant::ZERO).as_secs_f64())
    }
}

fn code(result: &Result<(), Error>) -> String {
    result
        .as_ref()
        .map_or_else(crate::error_name, |()| "ok".to_owned())
}
