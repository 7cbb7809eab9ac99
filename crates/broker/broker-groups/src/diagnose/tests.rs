//! Each rule finds its case, and none fires for a healthy group.

use std::time::Duration;

use broker_api::{DiagnosticFinding, GroupCommit, GroupDescription, GroupMember, GroupReport};
use model::{Offset, PartitionIndex, Timestamp};

use super::rules::{DiagnosisInput, LaggingPartition};
use crate::message::survey::StalledPartition;

/// A group whose members `a` and `b` are each 3 messages behind, in partitions 0 and 1 of topic `t`.
struct Case {
    group: GroupDescription,
    stalls: Vec<StalledPartition>,
    backlog_seconds: u64,
    predecessor: Option<u32>,
}

fn ago(seconds: u64) -> Timestamp {
    let now = Timestamp::from_millis(1 << 40).unwrap();
    now.before(Duration::from_secs(seconds))
}

fn position(topic: &str, partition: u32) -> GroupCommit {
    GroupCommit {
        topic: topic.parse().unwrap(),
        partition: PartitionIndex(partition),
        offset: Offset::new(7).unwrap(),
        end: Offset::new(10),
        lag: Some(3),
        reason: None,
        is_held: false,
    }
}

fn member(name: &str, partition: Option<u32>) -> GroupMember {
    let held = partition.map(|index| ("t".parse().unwrap(), vec![PartitionIndex(index)]));
    GroupMember {
        member_id: format!("{name}-1"),
        consumer: Some(name.to_owned()),
        partitions: Vec::from_iter(held),
        client: None,
        heard: Some(ago(1)),
        is_shared: false,
    }
}

impl Case {
    fn stall(&mut self, topic: &str, partition: u32, offset: u64, seconds: u64) {
        self.stalls.push(StalledPartition {
            group: "g".to_owned(),
            topic: topic.parse().unwrap(),
            partition: PartitionIndex(partition),
            offset: Offset::new(offset).unwrap(),
            consumer: "a".to_owned(),
            age: Duration::from_secs(seconds),
            is_awaited: partition == 1,
        });
    }
}

fn findings(change: fn(&mut Case)) -> Vec<DiagnosticFinding> {
    let mut case = Case {
        group: GroupDescription {
            name: "g".to_owned(),
            state: "stable",
            generation: 1,
            members: vec![member("a", Some(0)), member("b", Some(1))],
            commits: vec![position("t", 0), position("t", 1)],
            uncommitted: Vec::new(),
            committed: None,
            queue: None,
        },
        stalls: Vec::new(),
        backlog_seconds: 600,
        predecessor: None,
    };
    change(&mut case);
    let report = GroupReport::from(case.group);
    let lagging = report.group.lagging().map(|position| LaggingPartition {
        position,
        oldest: Some(ago(case.backlog_seconds)),
        is_predecessor: case.predecessor == Some(position.partition.0),
        has_newer: case.predecessor != Some(position.partition.0),
        is_gossip: false,
    });
    let evidence = DiagnosisInput {
        group: &report.group,
        lagging: lagging.collect(),
        stalls: case.stalls,
        outside_commit: None,
        idle_members: report.idle_members,
        now: ago(0),
    };
    evidence.findings()
}

#[test]
#[rustfmt::skip]
fn each_problem_has_one_finding_that_names_it() {
    type Row = (&'static str, &'static str, fn(&mut Case));
    let rows: [Row; 10] = [
        ("no_members", "topic 't', but no members", |it| it.group.members.clear()),
        ("partition_unavailable", "partition 1 of topic 't': node 2 is down.", |it| {
            it.group.commits[1].lag = None;
            it.group.commits[1].reason = Some("node 2 is down".to_owned());
        }),
        ("member_silent", "'b' has not polled or committed for 5 minutes", |it| it.group.members[1].heard = Some(ago(300))),
        ("not_committing", "'a' has not committed offset 7 in partition 0 of topic 't'", |it| it.stall("t", 0, 7, 45)),
        ("shared_name", "name 'b'", |it| it.group.members[1].is_shared = true),
        ("rebalancing", "'b' has been silent longest", |it| {
            it.group.state = "preparing_rebalance";
            it.group.members[1].heard = Some(ago(8));
            it.group.members.push(member("c", None));
        }),
        ("waiting_for_handover", "'b' waits for partition 1 of topic 't', in which 'a'", |it| {
            it.stall("t", 1, 7, 10);
            it.group.members[1].heard = Some(ago(300));
        }),
        ("waiting_for_predecessor", "in partition 1 of topic 't'.", |it| it.predecessor = Some(1)),
        ("unassigned", "topic 'u' (and 1 more topic)", |it| it.group.commits.extend([position("u", 0), position("v", 0)])),
        ("idle_members", "1 of the 3 members", |it| it.group.members.push(member("c", None))),
    ];
    for (reason, words, change) in rows {
        let found = findings(change);
        assert_eq!(Vec::from_iter(found.iter().map(|it| it.reason)), [reason]);
        assert!(found[0].message.contains(words), "{}", found[0].message);
    }
}

#[test]
#[rustfmt::skip]
fn a_healthy_group_has_no_findings() {
    type Row = (&'static str, fn(&mut Case));
    let rows: [Row; 7] = [
        ("works through a backlog", |_| {}),
        ("a slow batch", |it| it.stall("t", 0, 7, 10)),
        ("committed since", |it| it.stall("t", 0, 6, 45)),
        ("a hidden topic", |it| it.stall("secret", 0, 7, 45)),
        ("a long poll that is about to return", |it| (it.backlog_seconds, it.group.members[0].heard) = (0, Some(ago(300)))),
        ("a standby", |it| {
            it.backlog_seconds = 0;
            it.group.members.push(member("c", None));
        }),
        ("finished", |it| {
            it.group.members.clear();
            it.group.commits.iter_mut().for_each(|it| it.lag = Some(0));
        }),
    ];
    for (what, change) in rows {
        assert_eq!(findings(change), [], "{what}");
    }
}
