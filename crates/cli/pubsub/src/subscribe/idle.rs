//! Tells a member that has nothing to read why, and what helps: a partition belongs to one member at a time.

use std::time::Duration;

use hark_client::{Client, Request};
use http_api::{GroupAnswer, PollAnswer};
use model::TopicName;
use terminal::advice;
use terminal::output::note;
use terminal::text::counted;
use tokio::time::Instant;

use super::Origin;
use crate::group_request;

/// How long a member has nothing before it is told: members come and go, and a rebalance takes a moment.
const PATIENCE: Duration = Duration::from_secs(3);

/// Whether this member has something to read.
#[derive(Debug, Default)]
pub(super) struct Idle {
    since: Option<Instant>,
    is_told: bool,
    /// The advice is about one topic, and does not fit a member that reads several.
    is_silent: bool,
}

impl Idle {
    pub(super) fn of(origin: Origin) -> Self {
        Self {
            is_silent: origin != Origin::Alone,
            ..Self::default()
        }
    }

    /// Takes what an answer says of the member's share. Of a topic that does not exist yet nobody has any.
    pub(super) fn hear(&mut self, answer: &PollAnswer<'_>, is_awaited: bool) {
        let is_idle = !is_awaited
            && !self.is_silent
            && answer.generation.is_some_and(|generation| generation > 0)
            && answer
                .assignment
                .as_ref()
                .is_some_and(|held| held.is_empty());
        match is_idle {
            true => drop(self.since.get_or_insert_with(Instant::now)),
            false => (self.since, self.is_told) = (None, false),
        }
    }

    /// How long until it is worth a word; `None` while there is nothing to tell.
    pub(super) fn due_in(&self) -> Option<Duration> {
        let since = self.since.filter(|_| !self.is_told)?;
        Some(PATIENCE.saturating_sub(since.elapsed()))
    }

    /// Tells the person, if the partitions are too few.
    pub(super) async fn tell(&mut self, client: &Client, group: &str, topic: &TopicName) {
        if self.due_in() != Some(Duration::ZERO) {
            return;
        }
        // Told once: also if it turns out that something else is the matter.
        self.is_told = true;
        let Ok(request) = group_request(group, Request::get, &[]) else {
            return;
        };
        let request = request.answers_within(PATIENCE);
        let described = client.ask::<GroupAnswer>(&request).await;
        if let Some(crowd) = described.ok().and_then(|it| Crowd::of(&it, topic.as_str())) {
            note(&format!(
                "hark: this member has nothing to read: {crowd}\nhark: this helps: {}",
                crowd.remedy()
            ));
        }
    }
}

/// More members than partitions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Crowd {
    topic: String,
    partitions: usize,
    members: usize,
}

impl Crowd {
    /// Whether some members of a group have nothing for that reason. Members of which nobody knows what they want are taken
    /// for readers of this topic.
    pub fn of(group: &GroupAnswer, topic: &str) -> Option<Self> {
        let held = |member: &http_api::GroupMemberAnswer| {
            let of_topic = member.assignment.get(topic).map(Vec::len);
            // One that has nothing at all may want this.
            of_topic.or_else(|| member.assignment.is_empty().then_some(0))
        };
        let held: Vec<usize> = group.members.iter().filter_map(held).collect();
        let (partitions, members) = (held.iter().sum(), held.len());
        let is_idle = group.members.iter().any(|it| it.assignment.is_empty());
        let is_crowd = group.state == "stable" && is_idle && 0 < partitions && partitions < members;
        is_crowd.then(|| Self {
            topic: topic.to_owned(),
            partitions,
            members,
        })
    }

    /// The command that gives every member a share.
    pub fn remedy(&self) -> String {
        let partitions = format!("--partitions {}", self.members);
        let arguments = advice::arguments(&[&self.topic], &partitions);
        format!("{} topic config {arguments}", advice::program())
    }
}

impl std::fmt::Display for Crowd {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let partitions = counted(self.partitions as u64, "partition");
        let members = counted(self.members as u64, "member");
        write!(f, "'{}' has {partitions} for {members}", self.topic)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use http_api::GroupMemberAnswer;

    use super::*;

    /// Partitions by topic.
    type Held = [(&'static str, &'static [u32])];

    fn group(state: &'static str, members: &[&Held]) -> GroupAnswer {
        let member = |held: &&Held| GroupMemberAnswer {
            member_id: "m".to_owned(),
            consumer: None,
            assignment: held
                .iter()
                .map(|(t, p)| ((*t).to_owned(), p.to_vec()))
                .collect(),
            client: None,
            last_heard: None,
            is_shared: false,
        };
        GroupAnswer {
            name: "g".to_owned(),
            state: state.into(),
            generation: 1,
            members: members.iter().map(member).collect(),
            commits: Vec::new(),
            uncommitted: Vec::new(),
            lag: None,
            last_commit: None,
        }
    }

    #[test]
    fn members_are_too_many_only_if_partitions_are_too_few() {
        let one: &Held = &[("t", &[0])];
        let other: &Held = &[("u", &[0])];
        // In a topic that changes its mode a member has a place, and no partitions yet.
        let waits: &Held = &[("t", &[])];
        let cases: [(_, &[&Held], _); 6] = [
            (
                "stable",
                &[one, &[]],
                Some("'t' has 1 partition for 2 members"),
            ),
            (
                "stable",
                &[one, &[], &[], other],
                Some("'t' has 1 partition for 3 members"),
            ),
            ("preparing_rebalance", &[one, &[]], None),
            ("stable", &[one, one], None),
            ("stable", &[one, waits], None),
            ("stable", &[&[], &[]], None),
        ];
        for (state, members, expected) in cases {
            let crowd = Crowd::of(&group(state, members), "t");
            let said = crowd.as_ref().map(ToString::to_string);
            assert_eq!(said.as_deref(), expected, "{members:?}");
        }
    }

    #[test]
    fn a_member_is_told_once_after_a_while() {
        let answer = |generation, held: &[(&str, &[u32])]| PollAnswer {
            records: Vec::new(),
            gaps: Vec::new(),
            unavailable: Vec::new(),
            cursor: String::new(),
            generation: Some(generation),
            assignment: Some(BTreeMap::from_iter(
                held.iter().map(|(t, p)| ((*t).to_owned(), p.to_vec())),
            )),
        };
        let mut idle = Idle::default();
        idle.hear(&answer(0, &[]), false);
        assert_eq!(idle.due_in(), None, "the group still waits for others");
        idle.hear(&answer(1, &[]), true);
        assert_eq!(idle.due_in(), None, "there is no topic yet");
        idle.hear(&answer(1, &[]), false);
        assert!(idle.due_in().is_some_and(|due| !due.is_zero()));
        idle.is_told = true;
        idle.hear(&answer(1, &[]), false);
        assert_eq!(idle.due_in(), None);
        idle.hear(&answer(2, &[("t", &[1])]), false);
        idle.hear(&answer(3, &[]), false);
        assert!(idle.due_in().is_some());
    }
}
