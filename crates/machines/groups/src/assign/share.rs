//! Step 1: decides how many partitions of each topic go to each class (the members with equal subscriptions).

use alloc::vec::Vec;

use model::TopicId;
use sorted::{Order as _, SortedMap, SortedSet};

use super::{Holdings, SubscriptionClass};
use crate::insert::InsertAll;

pub(super) type Shares = SortedMap<TopicId, Vec<ClassQuota>>;

/// The number of a topic's partitions that one class gets.
#[derive(Debug, Clone, Copy)]
pub(super) struct ClassQuota {
    pub(super) class: usize,
    pub(super) partitions: u32,
}

/// Starts from the current assignment, distributes the unowned partitions, and then moves single partitions between
/// classes while that improves the balance.
pub(super) fn share(
    topics: &SortedMap<TopicId, u32>,
    classes: &[SubscriptionClass],
    holdings: &Holdings,
) -> Shares {
    let mut loads: Vec<Load> = classes.iter().map(Load::of).collect();
    let mut shares = held(topics, classes, holdings, &mut loads);
    // Handle the topics with the fewest subscribing classes first, because they leave the least choice.
    let mut by_choice: Vec<TopicId> = shares.keys().copied().collect();
    by_choice.order_by_key(|topic| (shares.get(topic).map_or(0, Vec::len), *topic));
    for topic in by_choice {
        let count = topics.get(&topic).copied().unwrap_or(0);
        if let Some(of_topic) = shares.get_mut(&topic) {
            give_rest(of_topic, count, &mut loads);
        }
    }
    loop {
        let moves = shares
            .values_mut()
            .filter_map(|topic| even_out(topic, &mut loads).then_some(()));
        if moves.count() == 0 {
            break;
        }
    }
    shares
}

/// The number of partitions that a class has over all topics. The counts of its members differ by at most one.
struct Load {
    partitions: usize,
    members: usize,
}

impl Load {
    const fn of(class: &SubscriptionClass) -> Self {
        Self {
            partitions: 0,
            members: class.members.len(),
        }
    }

    const fn least(&self) -> usize {
        self.partitions / self.members
    }

    const fn most(&self) -> usize {
        self.partitions.div_ceil(self.members)
    }
}

fn held(
    topics: &SortedMap<TopicId, u32>,
    classes: &[SubscriptionClass],
    holdings: &Holdings,
    loads: &mut [Load],
) -> Shares {
    let mut class_of = SortedMap::new();
    let mut shares: Shares = topics.keys().map(|topic| (*topic, Vec::new())).insert_all();
    for (index, class) in classes.iter().enumerate() {
        class_of.extend(class.members.iter().map(|member| (*member, index)));
        for topic in &class.topics {
            if let Some(of_topic) = shares.get_mut(topic) {
                of_topic.push(ClassQuota {
                    class: index,
                    partitions: 0,
                });
            }
        }
    }

    for (topic, holders) in holdings {
        let Some(of_topic) = shares.get_mut(topic) else {
            continue;
        };
        for (member, partitions) in holders {
            let Some(class) = class_of.get(member) else {
                continue;
            };
            let Ok(place) = of_topic.binary_search_by_key(class, |share| share.class) else {
                continue;
            };
            if let (Some(share), Some(load)) = (of_topic.get_mut(place), loads.get_mut(*class)) {
                share.partitions += partitions.len() as u32;
                load.partitions += partitions.len();
            }
        }
    }

    shares.retain(|_, of_topic| !of_topic.is_empty());
    shares
}

/// Gives each unowned partition to the class with the least loaded member.
fn give_rest(of_topic: &mut [ClassQuota], count: u32, loads: &mut [Load]) {
    let given: u32 = of_topic.iter().map(|share| share.partitions).sum();
    let least = |loads: &[Load], class: usize| loads.get(class).map_or(0, Load::least);
    let places = of_topic.iter().enumerate();
    let mut lightest: SortedSet<(usize, usize)> = places
        .map(|(place, share)| (least(loads, share.class), place))
        .insert_all();
    for _ in given..count {
        let Some((_, place)) = lightest.pop_first() else {
            return;
        };
        let Some(share) = of_topic.get_mut(place) else {
            return;
        };
        share.partitions += 1;
        if let Some(load) = loads.get_mut(share.class) {
            load.partitions += 1;
        }
        lightest.insert((least(loads, share.class), place));
    }
}

/// Moves a topic's partitions from the most to the least loaded class, until the partition counts of their members
/// differ by at most one. Each move lowers the sum of the squared loads, so the loop terminates.
fn even_out(of_topic: &mut [ClassQuota], loads: &mut [Load]) -> bool {
    let mut moved = false;
    while move_one(of_topic, loads).is_some() {
        moved = true;
    }
    moved
}

fn move_one(of_topic: &mut [ClassQuota], loads: &mut [Load]) -> Option<()> {
    let most = |share: &&mut ClassQuota| loads.get(share.class).map_or(0, Load::most);
    let least = |share: &&mut ClassQuota| loads.get(share.class).map_or(0, Load::least);
    let givers = of_topic.iter_mut().filter(|share| share.partitions > 0);
    let giver = givers.max_by_key(most).map(|share| share.class)?;
    let taker = of_topic
        .iter_mut()
        .min_by_key(least)
        .map(|share| share.class)?;
    let uneven = loads.get(giver)?.most() >= loads.get(taker)?.least() + 2;
    if !uneven || giver == taker {
        return None;
    }
    loads.get_mut(giver)?.partitions -= 1;
    loads.get_mut(taker)?.partitions += 1;
    of_topic
        .iter_mut()
        .find(|share| share.class == giver)?
        .partitions -= 1;
    of_topic
        .iter_mut()
        .find(|share| share.class == taker)?
        .partitions += 1;
    Some(())
}
