//! Step 2: decides how many partitions of each topic each member of a class gets.
//!
//! If a class of *n* members gets *p* partitions of a topic, every member gets `p / n`, and `p % n` members get one
//! *extra*. So each topic is balanced, and the totals are balanced if the extras are. As far as balance allows, extras
//! go to members that already own more than `p / n`.

use alloc::vec::Vec;

use model::TopicId;
use sorted::{SortedMap, SortedSet};

use super::share::Shares;
use super::{Holdings, SubscriptionClass};
use crate::insert::InsertAll;

/// The number of a topic's partitions for each member index. Members with none may be absent.
pub(super) type Quotas = SortedMap<usize, u32>;

pub(super) fn quotas(
    classes: &[SubscriptionClass],
    holdings: &Holdings,
    shares: &Shares,
) -> SortedMap<TopicId, Quotas> {
    let mut quotas: SortedMap<TopicId, Quotas> = SortedMap::new();
    for (index, class) in classes.iter().enumerate() {
        let demands = demands(index, class, holdings, shares);
        let extras = ExtraPartitions::choose(&class.members, &demands);
        for (demand, chosen) in demands.iter().zip(&extras.of_topic) {
            let of_topic = quotas.entry(demand.topic).or_default();
            if demand.base > 0 {
                of_topic.extend(class.members.iter().map(|member| (*member, demand.base)));
            }
            chosen
                .iter()
                .for_each(|member| *of_topic.entry(*member).or_insert(0) += 1);
        }
    }
    quotas
}

/// One topic's partition counts within a class.
struct TopicDemand {
    topic: TopicId,
    base: u32,
    extras: usize,
    /// The members that already own more than `base` partitions. An extra lets such a member keep one more of them.
    preferred: SortedSet<usize>,
}

fn demands(
    index: usize,
    class: &SubscriptionClass,
    holdings: &Holdings,
    shares: &Shares,
) -> Vec<TopicDemand> {
    let count = class.members.len() as u32;
    let no_holders = SortedMap::new();
    let demand = |topic: &TopicId| {
        let share = shares
            .get(topic)?
            .iter()
            .find(|share| share.class == index)?;
        let base = share.partitions / count;
        let holders = holdings.get(topic).unwrap_or(&no_holders);
        let is_preferred = |held: &SortedSet<u32>| held.len() > base as usize;
        let of_class = class.members.iter();
        let preferred = of_class
            .filter(|member| holders.get(member).is_some_and(is_preferred))
            .copied();
        let extras = (share.partitions % count) as usize;
        Some(TopicDemand {
            topic: *topic,
            base,
            extras,
            preferred: preferred.insert_all(),
        })
    };
    class.topics.iter().filter_map(demand).collect()
}

struct ExtraPartitions {
    /// For each topic, the members that get an extra partition.
    of_topic: Vec<SortedSet<usize>>,
    /// Pairs of (number of extras over all topics, member index), fewest extras first.
    ranking: SortedSet<(usize, usize)>,
    counts: SortedMap<usize, usize>,
}

impl ExtraPartitions {
    fn choose(members: &[usize], demands: &[TopicDemand]) -> Self {
        let mut extras = Self {
            of_topic: Vec::with_capacity(demands.len()),
            ranking: members.iter().map(|member| (0, *member)).insert_all(),
            counts: members.iter().map(|member| (*member, 0)).insert_all(),
        };
        demands
            .iter()
            .for_each(|demand| extras.give_preferred(demand));
        for (place, demand) in demands.iter().enumerate() {
            extras.give_rest(place, demand);
        }
        while extras.even_out(demands).is_some() {}
        extras
    }

    /// Gives extras to the preferred members, starting with the members that have the fewest extras.
    fn give_preferred(&mut self, demand: &TopicDemand) {
        let ranked = demand
            .preferred
            .iter()
            .map(|member| (self.count(*member), *member));
        let ranked: SortedSet<(usize, usize)> = ranked.insert_all();
        let chosen: SortedSet<usize> = ranked
            .into_iter()
            .take(demand.extras)
            .map(|(_, member)| member)
            .insert_all();
        chosen.iter().for_each(|member| self.change(*member, 1));
        self.of_topic.push(chosen);
    }

    /// Gives the remaining extras to the members that have the fewest extras so far.
    fn give_rest(&mut self, place: usize, demand: &TopicDemand) {
        let Some(receivers) = self.of_topic.get_mut(place) else {
            return;
        };
        let missing = demand.extras - receivers.len();
        let free = self.ranking.iter().map(|(_, member)| *member);
        let chosen: Vec<usize> = free
            .filter(|member| !receivers.contains(member))
            .take(missing)
            .collect();
        receivers.extend(&chosen);
        chosen.into_iter().for_each(|member| self.change(member, 1));
    }

    /// Moves one extra from the member with the most extras to the member with the fewest, if their counts differ by at
    /// least two. Picks the topic for which the move reassigns the fewest partitions. Each move lowers the sum of the
    /// squared counts, so repeated calls terminate.
    fn even_out(&mut self, demands: &[TopicDemand]) -> Option<()> {
        let (fewest, taker) = *self.ranking.first()?;
        let (most, giver) = *self.ranking.last()?;
        if most < fewest + 2 {
            return None;
        }
        let movable = self.of_topic.iter().zip(demands).enumerate();
        let movable =
            movable.filter(|(_, (chosen, _))| chosen.contains(&giver) && !chosen.contains(&taker));
        let cost = |demand: &TopicDemand| {
            i8::from(demand.preferred.contains(&giver))
                - i8::from(demand.preferred.contains(&taker))
        };
        let (place, _) = movable.min_by_key(|(_, (_, demand))| cost(demand))?;
        let chosen = self.of_topic.get_mut(place)?;
        chosen.remove(&giver);
        chosen.insert(taker);
        self.change(giver, -1);
        self.change(taker, 1);
        Some(())
    }

    fn count(&self, member: usize) -> usize {
        self.counts.get(&member).copied().unwrap_or(0)
    }

    fn change(&mut self, member: usize, by: isize) {
        let before = self.count(member);
        let after = before.saturating_add_signed(by);
        self.counts.insert(member, after);
        self.ranking.remove(&(before, member));
        self.ranking.insert((after, member));
    }
}
