//! Output tables of `hark group`.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use http_api::{GroupAnswer, GroupCommitAnswer};
use pubsub::subscribe::OversubscribedTopic;
use terminal::output::Table;
use terminal::text::{counted, joined, or_dash, or_unknown};
use terminal::time::{ago, now};

/// Returns a table of the effect that an offset reset would have on each partition of a topic.
pub(super) fn preview(topic: &str, now: &GroupAnswer, after: &GroupAnswer) -> Table {
    let before = now
        .commits
        .iter()
        .chain(&now.uncommitted)
        .filter(|it| it.topic == topic);
    let before: BTreeMap<_, _> = before.map(|it| (it.partition, it)).collect();
    let mut table = Table::new(&["PARTITION", "FROM", "TO", "EFFECT"]);
    for to in after.commits.iter().filter(|it| it.topic == topic) {
        let from = before.get(&to.partition);
        let effect = match from.map(|it| it.offset.cmp(&to.offset)) {
            Some(Ordering::Equal) => "none".to_owned(),
            Some(Ordering::Less) => format!("skips {}", messages_between(from.copied(), to)),
            Some(Ordering::Greater) => format!("repeats {}", messages_between(from.copied(), to)),
            None => "starts here".to_owned(),
        };
        let from = or_dash(from.map(|it| it.offset));
        table.row([
            to.partition.to_string(),
            from,
            to.offset.to_string(),
            effect,
        ]);
    }
    table
}

/// Formats the number of messages between two positions. It is derived from the lags, because offsets may have gaps.
///
/// The positions come from two responses, and the partition may have grown in between. So each lag is subtracted from
/// the end offset in its own response.
fn messages_between(from: Option<&GroupCommitAnswer>, to: &GroupCommitAnswer) -> String {
    let read = |it: &GroupCommitAnswer| Some(it.end?.saturating_sub(it.lag?));
    match from.and_then(read).zip(read(to)) {
        Some((from, to)) => counted(from.abs_diff(to), "message"),
        None => "messages".to_owned(),
    }
}

pub(super) fn list(groups: &[&GroupAnswer]) -> Table {
    let mut table = Table::new(&["GROUP", "STATE", "GENERATION", "MEMBERS", "TOPICS", "LAG"]);
    for group in groups {
        table.row([
            group.name.clone(),
            group.state.to_string(),
            group.generation.to_string(),
            group.members.len().to_string(),
            topics(group).join(","),
            or_unknown(lag(group)),
        ]);
    }
    table
}

pub(super) fn summary(group: &GroupAnswer) -> Table {
    let state = if group.members.is_empty() {
        format!("{}, no members", group.state)
    } else {
        group.state.to_string()
    };
    let last_commit = group.last_commit.map(|time| ago(time, now()));
    let mut table = Table::new(&["GROUP", &group.name]);
    table.row(["state", &state]);
    table.row(["generation", &group.generation.to_string()]);
    table.row(["lag", &or_unknown(lag(group))]);
    if let Some(time) = group.oldest_unread {
        table.row(["oldest unread", &ago(time, now())]);
    }
    table.row(["last commit", last_commit.as_deref().unwrap_or("unknown")]);
    table
}

pub(super) fn members(group: &GroupAnswer) -> Table {
    let mut table = Table::new(&["CONSUMER", "MEMBER", "CLIENT", "LAST HEARD", "PARTITIONS"]);
    for member in &group.members {
        table.row([
            or_dash(member.consumer.as_ref()),
            member.member_id.clone(),
            or_dash(member.client.as_ref()),
            or_unknown(member.last_heard.map(|time| ago(time, now()))),
            assigned(&member.assignment),
        ]);
    }
    table
}

/// Returns warnings about duplicate consumer names and idle members, each with a remedy. Omits the problems that the
/// server's diagnosis already reports.
pub(super) fn remarks(group: &GroupAnswer) -> Vec<String> {
    let is_new = |reason: &str| group.diagnosis.iter().all(|it| it.reason != reason);
    let members = group.members.iter();
    let shared = members.filter(|member| member.is_shared && is_new("shared_name"));
    let shared = shared.filter_map(|member| member.consumer.as_ref()).map(|name| {
        format!("two programs use the name '{name}', so both get the same messages: give each its own name")
    });
    let crowds = topics(group).into_iter().filter(|_| is_new("idle_members"));
    let crowds = crowds.filter_map(|topic| OversubscribedTopic::of(group, topic));
    let crowds = crowds.map(|crowd| {
        format!(
            "some members have nothing to read: {crowd}; this helps: {}",
            crowd.remedy()
        )
    });
    shared.chain(crowds).collect()
}

pub(super) fn positions(group: &GroupAnswer) -> Table {
    let committed = group.commits.iter().map(|it| (it, it.offset.to_string()));
    let uncommitted = group.uncommitted.iter().map(|it| (it, "-".to_owned()));
    let mut rows: Vec<(&GroupCommitAnswer, String)> = committed.chain(uncommitted).collect();
    rows.sort_by_key(|(it, _)| (&it.topic, it.partition, it.offset));
    let mut table = Table::new(&["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "READ BY"]);
    for (it, committed) in rows {
        table.row([
            it.topic.clone(),
            it.partition.to_string(),
            committed,
            or_unknown(it.end),
            or_unknown(it.lag),
            reader(group, it),
        ]);
    }
    table
}

fn reader(group: &GroupAnswer, of: &GroupCommitAnswer) -> String {
    let reader = group.members.iter().find(|member| {
        let held = member.assignment.get(&of.topic);
        held.is_some_and(|partitions| partitions.contains(&of.partition))
    });
    let name = reader.map(|member| member.consumer.as_ref().unwrap_or(&member.member_id));
    name.map_or_else(|| "nobody".to_owned(), Clone::clone)
}

/// Returns the group's total lag. Earlier releases report lag only for partitions with a committed offset.
fn lag(group: &GroupAnswer) -> Option<u64> {
    let committed = || group.commits.iter().map(|commit| commit.lag).sum();
    group.lag.or_else(committed)
}

fn assigned(assignment: &BTreeMap<String, Vec<u32>>) -> String {
    let topic = |(name, partitions)| format!("{name}[{}]", joined(partitions, ","));
    joined(assignment.iter().map(topic), " ")
}

fn topics(group: &GroupAnswer) -> Vec<&str> {
    let members = group.members.iter();
    let assigned = members.flat_map(|member| member.assignment.keys());
    let positions = group.commits.iter().chain(&group.uncommitted);
    let topics = assigned.chain(positions.map(|it| &it.topic));
    let mut topics = Vec::from_iter(topics.map(String::as_str));
    topics.sort_unstable();
    topics.dedup();
    topics
}

#[cfg(test)]
mod tests {
    use expect_test::expect;
    use http_api::GroupMemberAnswer;

    use super::*;

    fn position(partition: u32, offset: u64, end: Option<u64>) -> GroupCommitAnswer {
        GroupCommitAnswer {
            topic: "t".to_owned(),
            partition,
            offset,
            end,
            lag: end.map(|end| end - offset),
            reason: end.is_none().then(|| "node 2 is down".to_owned()),
            oldest_unread: None,
        }
    }

    fn group() -> GroupAnswer {
        GroupAnswer {
            name: "g".to_owned(),
            state: "stable".into(),
            generation: 3,
            members: vec![GroupMemberAnswer {
                member_id: "m-1".to_owned(),
                consumer: Some("one".to_owned()),
                assignment: BTreeMap::from([("t".to_owned(), vec![0, 1])]),
                client: Some("127.0.0.1:5000".to_owned()),
                last_heard: None,
                is_shared: false,
            }],
            commits: vec![position(0, 7, Some(10)), position(2, 1, None)],
            uncommitted: vec![position(1, 0, Some(5000))],
            lag: None,
            last_commit: None,
            oldest_unread: None,
            diagnosis: Vec::new(),
            allowed: None,
            queue: None,
        }
    }

    #[test]
    fn each_partition_shows_its_consumer_and_lag() {
        expect![[r#"
            TOPIC  PARTITION  COMMITTED  END   LAG   READ BY
            t      0          7          10    3     one
            t      1          -          5000  5000  one
            t      2          1          ?     ?     nobody"#]]
        .assert_eq(&positions(&group()).text());
        expect![[r#"
            CONSUMER  MEMBER  CLIENT          LAST HEARD  PARTITIONS
            one       m-1     127.0.0.1:5000  ?           t[0,1]"#]]
        .assert_eq(&members(&group()).text());
    }

    #[test]
    fn duplicate_and_idle_members_get_a_warning() {
        let mut group = group();
        assert_eq!(remarks(&group), Vec::<String>::new());
        group.members[0].is_shared = true;
        let idle = GroupMemberAnswer {
            assignment: BTreeMap::new(),
            is_shared: false,
            ..group.members[0].clone()
        };
        group.members.extend([idle.clone(), idle]);
        expect![[r#"
            two programs use the name 'one', so both get the same messages: give each its own name
            some members have nothing to read: 't' has 2 partitions for 3 members; this helps: hark topic config t --partitions 3"#]]
        .assert_eq(&remarks(&group).join("\n"));
    }

    #[test]
    fn the_total_lag_is_unknown_if_any_partition_lag_is() {
        expect![[r#"
            GROUP  STATE   GENERATION  MEMBERS  TOPICS  LAG
            g      stable  3           1        t       ?"#]]
        .assert_eq(&list(&[&group()]).text());
        let whole = GroupAnswer {
            lag: Some(5003),
            ..group()
        };
        assert!(list(&[&whole]).text().ends_with("5003"));
    }
}
