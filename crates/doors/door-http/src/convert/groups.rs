//! Conversions for consumer groups.

use std::borrow::Cow;

use broker::{DiagnosticFinding, GroupCommit, GroupMember, GroupReport, UnreachableCoordinator};
use http_api::{
    FindingAnswer, GroupAnswer, GroupCommitAnswer, GroupMemberAnswer, GroupsAnswer,
    SilentCoordinatorAnswer,
};
use model::Timestamp;

use super::queues::queue_answer;
use super::records::by_topic;

pub(crate) fn groups_answer(
    groups: Vec<GroupReport>,
    unavailable: Vec<UnreachableCoordinator>,
    client: &broker::Client,
) -> GroupsAnswer {
    let silent = |it: UnreachableCoordinator| SilentCoordinatorAnswer {
        node: it.node.map(|node| node.0),
        reason: broker::with_node_names(&it.reason),
    };
    GroupsAnswer {
        groups: groups.into_iter().map(group_answer).collect(),
        total: None,
        next: None,
        unavailable: unavailable.into_iter().map(silent).collect(),
        node_names: super::node_names(client),
    }
}

pub fn group_answer(report: GroupReport) -> GroupAnswer {
    let positions = |all: &[GroupCommit]| {
        let all = all.iter();
        all.map(|it| position(it, report.oldest_unread_at(it)))
            .collect()
    };
    GroupAnswer {
        queue: queue_answer(&report.group),
        lag: report.group.lag(),
        oldest_unread: report.oldest_unread().map(Timestamp::as_millis),
        commits: positions(&report.group.commits),
        uncommitted: positions(&report.group.uncommitted),
        name: report.group.name,
        state: Cow::Borrowed(report.group.state),
        generation: report.group.generation,
        members: report.group.members.into_iter().map(member).collect(),
        last_commit: report.group.committed.map(Timestamp::as_millis),
        diagnosis: report.diagnosis.into_iter().map(finding).collect(),
        allowed: None,
    }
}

fn finding(finding: DiagnosticFinding) -> FindingAnswer {
    FindingAnswer {
        reason: Cow::Borrowed(finding.reason),
        message: broker::with_node_names(&finding.message),
        advice: broker::with_node_names(&finding.advice),
    }
}

fn member(member: GroupMember) -> GroupMemberAnswer {
    GroupMemberAnswer {
        assignment: by_topic(&member.partitions),
        member_id: member.member_id,
        consumer: member.consumer,
        client: member.client,
        last_heard: member.heard.map(|time| time.as_millis()),
        is_shared: member.is_shared,
    }
}

fn position(commit: &GroupCommit, oldest_unread: Option<Timestamp>) -> GroupCommitAnswer {
    GroupCommitAnswer {
        topic: commit.topic.to_string(),
        partition: commit.partition.0,
        offset: commit.offset.get(),
        end: commit.end.map(|end| end.get()),
        lag: commit.lag,
        reason: commit.reason.as_deref().map(broker::with_node_names),
        oldest_unread: oldest_unread.map(Timestamp::as_millis),
    }
}
