//! When clients of this node last spoke for their groups, and from where: for people who look for a consumer that is
//! stuck. Kept in memory only.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use futures_util::future::join_all;
use model::limits::SESSION_TIMEOUT_MAX;
use model::{Timestamp, TopicName};
use parking_lot::Mutex;

use super::Groups;
use crate::api::{Commit, GroupDescription, GroupPoll, GroupPolled, MemberOptions, Start};
use crate::error::GroupError;
use crate::remote::GroupRequest;
use crate::remote::message::groups::Visit;

#[derive(Debug, Default)]
struct Known {
    visit: Visit,
    /// Whether its last answer held records, which its next poll commits.
    has_some: bool,
    /// Topics that did not exist when it began to read them. It gets them from the first record on, also if the
    /// coordinator of the group hears of it later than of the topic.
    was_before: BTreeSet<TopicName>,
}

/// Consumers by group and name.
#[derive(Debug, Default)]
pub(crate) struct Visits(Mutex<BTreeMap<String, BTreeMap<String, Known>>>);

impl Visits {
    /// Notes something about a consumer. One that is not known yet is `made`, or else passed over.
    fn note(&self, group: &str, consumer: &str, made: bool, change: impl FnOnce(&mut Known)) {
        let mut groups = self.0.lock();
        if let Some(known) = groups.get_mut(group).and_then(|it| it.get_mut(consumer)) {
            return change(known);
        }
        if made {
            let mut known = Known::default();
            consumer.clone_into(&mut known.visit.consumer);
            change(&mut known);
            let consumers = groups.entry(group.to_owned()).or_default();
            consumers.insert(consumer.to_owned(), known);
        }
    }

    /// Everybody who has spoken for a group here.
    pub(crate) fn of(&self, group: &str) -> Vec<Visit> {
        let groups = self.0.lock();
        let consumers = groups.get(group).into_iter().flatten();
        consumers.map(|(_, known)| known.visit.clone()).collect()
    }

    /// Forgets consumers whose sessions are over.
    pub(crate) fn forget_silent(&self, now: Timestamp) {
        let session = i64::try_from(SESSION_TIMEOUT_MAX.as_millis()).unwrap_or(i64::MAX);
        let oldest = now.as_millis().saturating_sub(session);
        let mut groups = self.0.lock();
        groups.retain(|_, consumers| {
            consumers.retain(|_, known| known.visit.heard.as_millis() >= oldest);
            !consumers.is_empty()
        });
    }
}

impl Groups {
    /// Reads as a member of a group, for a client of this node.
    pub(crate) async fn group_poll_of(
        &self,
        client: Option<SocketAddr>,
        mut poll: GroupPoll,
        mut options: MemberOptions,
    ) -> Result<GroupPolled, GroupError> {
        // Nothing was read of a topic that was to come, and nothing counts of one that is gone.
        if let Some(done) = &poll.done
            && (done.awaits_topic()
                || self.topics.would_create(&poll.topic) && self.topics.has_no_topic(done))
        {
            poll.done = None;
            poll.start = Start::Earliest;
        }
        options.after.take_if(|after| after.awaits_topic());
        if let Some(after) = options.after.as_ref().filter(|_| options.never_commits)
            && self.topics.has_no_topic(after)
        {
            poll.start = Start::Earliest;
        }
        let topic = poll.topic.clone();
        let is_early = self.topics.by_name(&topic).is_none()
            && matches!(Box::pin(self.topics.find_expected(&topic)).await, Ok(None));
        if is_early {
            poll.start = Start::Earliest;
        }
        let (group, consumer) = (poll.group.clone(), poll.consumer.clone());
        let is_done = (poll.done.as_ref()).is_some_and(|done| !done.positions().is_empty());
        let auto_commit = poll.auto_commit;
        let begun = self.node.time();
        // The answer may take long, and what was done is committed before anything is read. A name that is refused is not
        // remembered.
        let mut before = None;
        self.visits.note(&group, &consumer, false, |known| {
            if known.was_before.contains(&topic) {
                poll.start = Start::Earliest;
            }
            before = Some((known.visit.committed, known.has_some));
            known.visit.heard = begun;
            if is_done && std::mem::take(&mut known.has_some) {
                known.visit.committed = Some(begun);
            }
        });
        let ask = GroupRequest::poll(poll, options);
        let polled = self.ask_group(ask).await.and_then(|answer| answer.polled());
        let polled = polled.inspect_err(|_| {
            self.visits.note(&group, &consumer, false, |known| {
                if let Some(before) = before {
                    (known.visit.committed, known.has_some) = before;
                }
            });
        })?;
        let (now, has_some) = (self.node.time(), !polled.polled.records.is_empty());
        self.visits.note(&group, &consumer, true, |known| {
            let visit = &mut known.visit;
            visit.heard = now;
            visit.client = client.map(crate::address::describe);
            if auto_commit && has_some {
                visit.committed = Some(now);
            }
            known.has_some = has_some;
            if is_early {
                known.was_before.insert(topic);
            }
        });
        Ok(self.read.with_unavailable(polled))
    }

    /// Commits for a client of this node.
    pub(crate) async fn commit_of(&self, commit: Commit) -> Result<(), GroupError> {
        if commit.cursor.awaits_topic() {
            return Ok(());
        }
        let (group, consumer) = (commit.group.clone(), commit.consumer.clone());
        self.ask_group(GroupRequest::Commit(commit)).await?.done()?;
        let now = self.node.time();
        let consumer = consumer.unwrap_or_default();
        self.visits.note(&group, &consumer, true, |known| {
            known.visit.heard = now;
            known.visit.committed = Some(now);
            known.has_some = false;
        });
        Ok(())
    }

    /// The group that a request is answered with, and all that its coordinator does not know.
    pub(crate) async fn group_in_full(
        &self,
        ask: GroupRequest,
    ) -> Result<GroupDescription, GroupError> {
        let mut group = self.ask_group(ask).await?.described()?;
        self.add_ahead(std::slice::from_mut(&mut group)).await;
        self.add_visits(&mut group).await;
        Ok(group)
    }

    /// Adds where the members of a group are and when they last spoke, as far as nodes answer: a client may speak to
    /// any of them.
    async fn add_visits(&self, group: &mut GroupDescription) {
        let others = self.node.others();
        let asked = others.iter().map(|id| self.remote.visits(*id, &group.name));
        let mut told = join_all(asked).await;
        told.push(self.visits_of(&group.name));
        let (mut newest, mut shared) = (BTreeMap::<String, Visit>::new(), BTreeSet::new());
        for visits in &told {
            // A node that names a consumer twice has found two programs of that name.
            let mut named = BTreeSet::new();
            let again = visits.iter().filter(|visit| !named.insert(&visit.consumer));
            shared.extend(again.map(|visit| visit.consumer.clone()));
        }
        for visit in told.into_iter().flatten() {
            group.committed = group.committed.max(visit.committed);
            match newest.get(&visit.consumer) {
                Some(known) if known.heard >= visit.heard => {}
                _ => drop(newest.insert(visit.consumer.clone(), visit)),
            }
        }
        for member in &mut group.members {
            let name = member.consumer.as_ref();
            member.is_shared = name.is_some_and(|name| shared.contains(name));
            let visit = member
                .consumer
                .as_ref()
                .and_then(|name| newest.remove(name));
            if let Some(visit) = visit {
                member.client = visit.client;
                member.heard = Some(visit.heard);
            }
        }
    }
}
