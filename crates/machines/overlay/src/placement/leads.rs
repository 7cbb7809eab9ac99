//! Balances leaderships by choosing each partition's preferred leader among its existing replicas. This moves no data.
//!
//! Each topic is balanced on its own, so that an idle topic cannot offset a busy one. The totals across topics only
//! break ties.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use sorted::{Order as _, SortedMap, SortedSet};

use super::layout::Layout;

/// The maximum number of passes over all partitions. The passes would terminate without this limit, because each swap
/// lowers a sum of squares, but late passes gain little.
const ROUNDS_MAX: usize = 32;

/// The number of partitions that each node leads. Includes every node with a replica.
type Leads = SortedMap<usize, usize>;

pub(super) fn even_out(layout: &mut Layout, topics: &[Vec<usize>]) {
    for partitions in topics {
        even_out_one(layout, partitions);
    }

    let mut all = leads(layout, topics.iter().flatten());
    for _ in 0..ROUNDS_MAX {
        let mut has_changed = false;
        for partitions in topics {
            let mut own = leads(layout, partitions);
            for partition in partitions {
                // Change the leader only if the topic's own leaderships stay as balanced, and the totals across topics
                // improve.
                let pick = |leader: usize, node: usize| {
                    of(&own, leader) == of(&own, node) + 1 && of(&all, leader) > of(&all, node) + 1
                };
                if let Some((leader, node)) = follower(layout, *partition, &all, pick) {
                    make_leader(layout, *partition, node);
                    transfer_leadership(&mut own, leader, node);
                    transfer_leadership(&mut all, leader, node);
                    has_changed = true;
                }
            }
        }

        if !has_changed {
            break;
        }
    }
}

fn even_out_one(layout: &mut Layout, partitions: &[usize]) {
    let mut leads = leads(layout, partitions);
    for _ in 0..ROUNDS_MAX {
        let mut has_changed = false;
        for partition in partitions {
            let pick = |leader: usize, node: usize| of(&leads, leader) > of(&leads, node) + 1;
            if let Some((leader, node)) = follower(layout, *partition, &leads, pick) {
                make_leader(layout, *partition, node);
                transfer_leadership(&mut leads, leader, node);
                has_changed = true;
            }
        }
        if !has_changed {
            break;
        }
    }
    // If two nodes share no partition, shift leaderships between them through other nodes.
    while let Some(steps) = chain(layout, partitions, &leads) {
        for (partition, node) in steps {
            if let Some(leader) = layout.replicas(partition).first().copied() {
                make_leader(layout, partition, node);
                transfer_leadership(&mut leads, leader, node);
            }
        }
    }
}

fn leads<'a>(layout: &Layout, partitions: impl IntoIterator<Item = &'a usize>) -> Leads {
    let mut leads = Leads::new();
    for partition in partitions {
        for (place, node) in layout.replicas(*partition).iter().enumerate() {
            *leads.entry(*node).or_default() += usize::from(place == 0);
        }
    }
    leads
}

fn of(leads: &Leads, node: usize) -> usize {
    leads.get(&node).copied().unwrap_or_default()
}

fn transfer_leadership(leads: &mut Leads, from: usize, to: usize) {
    if let Some(count) = leads.get_mut(&from) {
        *count = count.saturating_sub(1);
    }
    *leads.entry(to).or_default() += 1;
}

/// Returns a partition's leader, and the follower with the fewest leaderships among those for which
/// `may(leader, follower)` is true.
fn follower(
    layout: &Layout,
    partition: usize,
    leads: &Leads,
    may: impl Fn(usize, usize) -> bool,
) -> Option<(usize, usize)> {
    let (leader, followers) = layout.replicas(partition).split_first()?;
    let followers = followers.iter().copied().filter(|node| may(*leader, *node));
    let least = followers.min_by_key(|node| (of(leads, *node), *node));
    Some((*leader, least?))
}

fn make_leader(layout: &mut Layout, partition: usize, node: usize) {
    let replicas = layout.replicas_mut(partition);
    if let Some(place) = replicas.iter().position(|held| *held == node) {
        replicas.swap(0, place);
    }
}

/// Finds a chain of leader changes that shifts one leadership to a node that leads at least two fewer partitions.
/// Returns (partition, new leader) pairs, last step first.
fn chain(layout: &Layout, partitions: &[usize], leads: &Leads) -> Option<Vec<(usize, usize)>> {
    let least = leads.values().min()?;
    let mut led: SortedMap<usize, Vec<usize>> = SortedMap::new();
    for partition in partitions {
        if let Some(leader) = layout.replicas(*partition).first() {
            led.entry(*leader).or_default().push(*partition);
        }
    }
    let too_many = leads.iter().filter(|(_, count)| **count > least + 1);
    let mut starts: Vec<_> = too_many.map(|(node, count)| (*count, *node)).collect();
    starts.order();
    // All searches share the set of visited nodes. A node that was a dead end when searching from a busier node is also
    // a dead end for the less busy nodes that follow.
    let mut reached = SortedSet::new();
    starts
        .into_iter()
        .rev()
        .find_map(|(count, start)| search(layout, &led, leads, start, count, &mut reached))
}

fn search(
    layout: &Layout,
    led: &SortedMap<usize, Vec<usize>>,
    leads: &Leads,
    start: usize,
    count: usize,
    reached: &mut SortedSet<usize>,
) -> Option<Vec<(usize, usize)>> {
    // For each reached node: the previous leader, and the partition that it passes on.
    let mut from: SortedMap<usize, (usize, usize)> = SortedMap::new();
    let mut next = VecDeque::new();
    if reached.insert(start) {
        next.push_back(start);
    }
    while let Some(giver) = next.pop_front() {
        for partition in led.get(&giver).into_iter().flatten() {
            for node in layout.replicas(*partition).iter().skip(1) {
                if !reached.insert(*node) {
                    continue;
                }
                from.insert(*node, (giver, *partition));
                if of(leads, *node) + 1 < count {
                    return Some(steps(&from, start, *node));
                }
                next.push_back(*node);
            }
        }
    }
    None
}

fn steps(from: &SortedMap<usize, (usize, usize)>, start: usize, end: usize) -> Vec<(usize, usize)> {
    let mut steps = Vec::new();
    let mut at = end;
    while at != start
        && let Some((giver, partition)) = from.get(&at)
    {
        steps.push((*partition, at));
        at = *giver;
    }
    steps
}
