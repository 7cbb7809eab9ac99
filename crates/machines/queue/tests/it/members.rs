//! The members of a share group.

use std::time::Duration;

use model::{Instant, TopicName};
use queue::{AssignedTopic, Heartbeat, MemberError, MemberIdentity, Members};
use sorted::SortedSet;

use crate::host::PARTITION;

const SESSION: Duration = Duration::from_secs(45);

fn jobs() -> TopicName {
    "jobs".parse().unwrap()
}

fn beat(id: &str, epoch: u32) -> Heartbeat {
    let identity = MemberIdentity {
        id: id.into(),
        client: "client".into(),
        host: "/127.0.0.1".into(),
        rack: None,
    };
    let topics = (epoch == 0).then(|| [jobs()].into());
    Heartbeat {
        identity,
        epoch,
        topics,
    }
}

fn assign(members: &mut Members, id: &str, partitions: u32) -> u32 {
    let topic = AssignedTopic {
        name: jobs(),
        id: PARTITION.topic,
        partitions,
    };
    members.assign(id, vec![topic], SortedSet::new()).unwrap()
}

#[test]
fn an_epoch_changes_only_with_the_assignment_and_an_earlier_one_is_accepted() {
    let mut members = Members::default();
    let now = Instant::ZERO;
    assert_eq!(
        members.heartbeat(now, beat("a", 1), usize::MAX),
        Err(MemberError::Unknown)
    );
    for id in ["a", "b"] {
        members.heartbeat(now, beat(id, 0), usize::MAX).unwrap();
    }
    let steps = [("a", 2), ("b", 2), ("a", 2), ("a", 3)];
    assert_eq!(
        steps.map(|(id, count)| assign(&mut members, id, count)),
        [1, 2, 1, 3]
    );
    assert_eq!(
        members.heartbeat(now, beat("a", 1), 0),
        Ok(vec![(jobs(), false)])
    );
    assert_eq!(
        members.heartbeat(now, beat("a", 4), 0),
        Err(MemberError::Fenced)
    );
}

#[test]
fn a_topic_that_was_missing_is_reported_until_it_is_assigned() {
    let mut members = Members::default();
    let now = Instant::ZERO;
    members.heartbeat(now, beat("a", 0), usize::MAX).unwrap();
    assert_eq!(members.assign("a", Vec::new(), [jobs()].into()), Ok(1));
    for epoch in [1, 0] {
        assert_eq!(
            members.heartbeat(now, beat("a", epoch), 0),
            Ok(vec![(jobs(), true)])
        );
    }
    assign(&mut members, "a", 1);
    assert_eq!(
        members.heartbeat(now, beat("a", 2), 0),
        Ok(vec![(jobs(), false)])
    );
}

#[test]
fn members_need_memory_and_free_it_when_they_leave_or_fall_silent() {
    let mut members = Members::default();
    let start = Instant::ZERO;
    assert_eq!(
        members.heartbeat(start, beat("a", 0), 100),
        Err(MemberError::GroupFull)
    );
    for id in ["a", "b"] {
        members.heartbeat(start, beat(id, 0), 1000).unwrap();
        assign(&mut members, id, 1);
    }
    let both = members.bytes();
    members
        .heartbeat(start.after(SESSION / 2), beat("b", 2), 0)
        .unwrap();
    members.expire(start.after(SESSION), SESSION);
    assert_eq!(
        Vec::from_iter(members.iter().map(|it| &*it.identity.id)),
        ["b"]
    );
    assert_eq!(members.bytes(), both / 2);
    members.leave("b");
    assert_eq!((members.is_empty(), members.bytes()), (true, 0));
}
