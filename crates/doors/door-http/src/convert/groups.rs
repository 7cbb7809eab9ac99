//! Conversions for consumer groups.

use std::borrow::Cow;

use broker::{GroupCommit, GroupDescription, GroupList, GroupMember, SilentCoordinator};
use http_api::{
    GroupAnswer, GroupCommitAnswer, GroupMemberAnswer, GroupsAnswer, SilentCoordinatorAnswer,
};

use super::records::by_topic;

pub(crate) fn groups_answer(list: GroupList) -> GroupsAnswer {
    let silent = |it: SilentCoordinator| SilentCoordinatorAnswer {
        node: it.node.map(|node| node.0),
        reason: it.reason,
    };
    GroupsAnswer {
        groups: list.groups.into_iter().map(group_answer).collect(),
        unavailable: list.silent.into_iter().map(silent).collect(),
    }
}

pub(crate) fn group_answer(group: GroupDescription) -> GroupAnswer {
    let positions = group.commits.iter().chain(&group.uncommitted);
    GroupAnswer {
        lag: positions.map(|position| position.lag).sum(),
        name: group.name,
        state: Cow::Borrowed(group.state),
        generation: group.generation,
        members: group.members.into_iter().map(member).collect(),
        commits: group.commits.into_iter().map(position).collect(),
        uncommitted: group.uncommitted.into_iter().map(position).collect(),
        last_commit: group.committed.map(|time| time.as_millis()),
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

fn position(commit: GroupCommit) -> GroupCommitAnswer {
    GroupCommitAnswer {
        topic: commit.topic.to_string(),
        partition: commit.partition.0,
        offset: commit.offset.get(),
        end: commit.end.map(|end| end.get()),
        lag: commit.lag,
        reason: commit.reason,
    }
}
