//! What a group has before it: where its partitions end, and how much it has not finished of each. Partitions that it never
//! committed count from where it would begin.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use model::{Offset, PartitionIndex, TopicName};

use super::Groups;
use crate::api::{GroupCommit, GroupDescription};
use crate::partition::extent;
use crate::remote::message::origin::LogExtent;
use crate::topic::Topic;

/// How many topics are asked for at once.
const ASKED_AT_ONCE: usize = 16;

/// A topic, and what each of its partitions holds, or why that is not known.
struct Measured {
    topic: Arc<Topic>,
    partitions: BTreeMap<PartitionIndex, Result<LogExtent, String>>,
}

impl Groups {
    /// Adds to groups what they have before them. Each leader is asked once for each topic, however many groups there
    /// are.
    pub(crate) async fn add_ahead(&self, groups: &mut [GroupDescription]) {
        self.look_ahead(groups, false).await;
    }

    /// Adds only the lags of commits, for a node that adds the rest by itself, or is of a release that knows nothing else.
    pub(crate) async fn add_lags(&self, groups: &mut [GroupDescription]) {
        self.look_ahead(groups, true).await;
    }

    async fn look_ahead(&self, groups: &mut [GroupDescription], only_lags: bool) {
        let names: BTreeSet<TopicName> = groups.iter().flat_map(topics_of).collect();
        // A topic that has changed its mode is several, the oldest first.
        let mut topics = Vec::new();
        for topic in names.iter().filter_map(|name| self.topics.by_name(name)) {
            topics.extend(self.topics.predecessors_of(&topic).into_iter().rev());
            topics.push(topic);
        }
        let measured = stream::iter(topics).map(|topic| self.measured(topic));
        let measured: Vec<Measured> = measured.buffered(ASKED_AT_ONCE).collect().await;
        for group in groups {
            for name in topics_of(group) {
                let of_name = measured.iter().filter(|it| it.topic.name == name);
                let of_name: Vec<_> = of_name.collect();
                let (finished, uncommitted) = self.look_ahead_in(group, &name, &of_name);
                match only_lags {
                    true => group.commits.extend(finished),
                    false => group.uncommitted.extend(uncommitted),
                }
            }
        }
    }

    /// The groups that this node coordinates now, with what they have before them. Waits for no coordinator to start.
    pub(crate) async fn groups_of_this_node(&self) -> Vec<GroupDescription> {
        let (mut groups, _) = self.groups_of(&self.coordinators.all(), None, usize::MAX);
        self.add_ahead(&mut groups).await;
        groups
    }

    async fn measured(&self, topic: Arc<Topic>) -> Measured {
        let partitions = if let Some(topic) = topic.gossiped() {
            let logs = self.gossip.logs_anywhere(&topic).await.into_iter();
            logs.map(|log| (log.index, Ok(log))).collect()
        } else {
            let whole = |index, extent| LogExtent {
                index,
                extent,
                skipped: Vec::new(),
            };
            let local = topic.indexes().filter_map(|index| {
                let led = topic.led(index)?;
                Some((index, Ok(whole(index, extent(&led)))))
            });
            let mut all: BTreeMap<_, _> = local.collect();
            let remote = topic.indexes().filter(|index| !all.contains_key(index));
            let remote = self.remote.extents(topic.id, remote.collect()).await;
            let remote = remote.into_iter();
            all.extend(remote.map(|(index, it)| (index, it.map(|extent| whole(index, extent)))));
            all
        };
        Measured { topic, partitions }
    }

    /// The same of one topic, which may be several that had this name one after the other. Takes out the commits in topics
    /// from before a change of the mode that the group has read to the end, and gives them, with the partitions that it
    /// never committed.
    fn look_ahead_in(
        &self,
        group: &mut GroupDescription,
        name: &TopicName,
        topics: &[&Measured],
    ) -> (Vec<GroupCommit>, Vec<GroupCommit>) {
        let (mut finished, mut committed) = (Vec::new(), BTreeSet::new());
        let commits = std::mem::take(&mut group.commits);
        for mut commit in commits {
            let place = topics.iter().position(|it| self.is_in(&it.topic, &commit));
            let topic = place.and_then(|place| topics.get(place));
            let Some(topic) = topic.filter(|_| commit.topic == *name) else {
                group.commits.push(commit);
                continue;
            };
            match topic.partitions.get(&commit.partition) {
                Some(Ok(log)) => {
                    commit.end = Some(log.extent.end);
                    commit.lag = Some(log.records(commit.offset..log.extent.end));
                }
                Some(Err(why)) => commit.reason = Some(why.clone()),
                None => {}
            }
            committed.extend(place.map(|place| (place, commit.partition)));
            match topic.topic.is_former() && commit.lag == Some(0) {
                true => finished.push(commit),
                false => group.commits.push(commit),
            }
        }
        // Where it has begun, or else at the very beginning.
        let first = committed.first().map_or(0, |(place, _)| *place);
        let uncommitted = topics
            .iter()
            .enumerate()
            .skip(first)
            .flat_map(|(place, it)| {
                let others = it.partitions.iter();
                let others = others.filter(|(index, _)| !committed.contains(&(place, **index)));
                let others = others.map(|(index, log)| never_committed(name, *index, log));
                others.collect::<Vec<_>>()
            });
        let has_some = |it: &GroupCommit| it.lag != Some(0);
        let uncommitted = uncommitted.filter(has_some).collect();
        (finished, uncommitted)
    }

    /// Whether a commit belongs to this topic, or else to one that has its name now: offsets go on at higher numbers
    /// there. At the very end of a topic it is finished, and belongs to it all the same.
    fn is_in(&self, topic: &Topic, commit: &GroupCommit) -> bool {
        let Some(after) = self.topics.succession(topic) else {
            return true;
        };
        let end = after.end_of(commit.partition);
        end.map_or_else(|| !after.is_complete(), |end| commit.offset <= end)
    }
}

fn never_committed(
    topic: &TopicName,
    partition: PartitionIndex,
    log: &Result<LogExtent, String>,
) -> GroupCommit {
    let known = log.as_ref().ok();
    let extent = known.map(|log| log.extent);
    GroupCommit {
        topic: topic.clone(),
        partition,
        offset: extent.map_or(Offset::ZERO, |extent| extent.start),
        end: extent.map(|extent| extent.end),
        lag: known.map(|log| log.records(log.extent.start..log.extent.end)),
        reason: log.as_ref().err().cloned(),
    }
}

/// The topics that a group reads, each once.
fn topics_of(group: &GroupDescription) -> BTreeSet<TopicName> {
    let held = group.members.iter().flat_map(|member| &member.partitions);
    let held = held.map(|(topic, _)| topic.clone());
    let committed = group.commits.iter().map(|commit| commit.topic.clone());
    held.chain(committed).collect()
}
