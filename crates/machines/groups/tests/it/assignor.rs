//! The sticky assignor: complete, balanced, sticky, deterministic.

use groups::assign::{Subscriber, assign};
use model::{PartitionId, PartitionIndex, TopicId};
use proptest::collection::{btree_set, vec};
use proptest::prelude::*;
use sorted::{SortedMap, SortedSet};

type Topics = SortedMap<TopicId, u32>;
type Subscriptions = Vec<SortedSet<TopicId>>;
type Assigned = Vec<Vec<PartitionId>>;

fn topic(number: u8) -> TopicId {
    TopicId::from_bytes([number; 16])
}

fn run(topics: &Topics, subscriptions: &Subscriptions, held: &Assigned) -> Assigned {
    let subscribers: Vec<Subscriber<'_>> = subscriptions
        .iter()
        .enumerate()
        .map(|(index, topics)| Subscriber {
            topics,
            held: held.get(index).map_or(&[], |h| h),
        })
        .collect();
    assign(topics, &subscribers)
}

fn topics() -> impl Strategy<Value = Topics> {
    vec(1..12_u32, 1..5).prop_map(|counts| (0..).map(topic).zip(counts).collect())
}

/// Generates the members' subscriptions, all equal if `same`.
fn subscriptions(same: bool) -> impl Strategy<Value = Subscriptions> {
    let any = btree_set(0..5_u8, 0..5).prop_map(|set| set.into_iter().map(topic).collect());
    vec(any, 1..9).prop_map(move |mut subscriptions: Subscriptions| {
        if same {
            subscriptions.fill((0..5).map(topic).collect());
        }
        subscriptions
    })
}

/// Generates a previous assignment, which may be invalid, conflicting or unbalanced.
fn claims() -> impl Strategy<Value = Assigned> {
    let partition = (0..5_u8, 0..12_u32).prop_map(|(number, index)| PartitionId {
        topic: topic(number),
        index: PartitionIndex(index),
    });
    vec(vec(partition, 0..12), 0..9)
}

fn count(assigned: &[PartitionId], topic: TopicId) -> usize {
    assigned
        .iter()
        .filter(|partition| partition.topic == topic)
        .count()
}

fn check_complete(topics: &Topics, subscriptions: &Subscriptions, assigned: &Assigned) {
    let all: Vec<PartitionId> = assigned.iter().flatten().copied().collect();
    let distinct: SortedSet<PartitionId> = all.iter().copied().collect();
    assert_eq!(all.len(), distinct.len(), "a partition has two owners");
    for (topic, partitions) in topics {
        let wanted = subscriptions
            .iter()
            .any(|topics_wanted| topics_wanted.contains(topic));
        let expected = if wanted { *partitions as usize } else { 0 };
        assert_eq!(count(&all, *topic), expected, "a partition has no owner");
    }
    for (topics_wanted, own) in subscriptions.iter().zip(assigned) {
        assert!(
            own.iter()
                .all(|partition| topics_wanted.contains(&partition.topic)),
            "unwanted"
        );
        assert!(own.is_sorted());
    }
}

fn check_balanced(topics: &Topics, subscriptions: &Subscriptions, assigned: &Assigned) {
    let real = |topics_wanted: &SortedSet<TopicId>| {
        topics_wanted
            .iter()
            .filter(|topic| topics.contains_key(topic))
            .copied()
            .collect::<SortedSet<_>>()
    };
    for (a, wish_a) in subscriptions.iter().enumerate() {
        for (b, wish_b) in subscriptions.iter().enumerate() {
            let of_a = &assigned[a];
            let of_b = &assigned[b];
            if real(wish_a) == real(wish_b) {
                assert!(of_a.len() <= of_b.len() + 1, "{of_a:?} and {of_b:?}");
                for topic in wish_a {
                    assert!(count(of_a, *topic) <= count(of_b, *topic) + 1, "{topic}");
                }
            }
            if of_a.len() >= of_b.len() + 2 {
                let movable = of_a
                    .iter()
                    .find(|partition| wish_b.contains(&partition.topic));
                assert_eq!(movable, None, "{of_a:?} and {of_b:?}");
            }
        }
    }
}

/// Counts the partitions that moved although their owner still subscribes to the topic.
fn moved(
    topics: &Topics,
    subscriptions: &Subscriptions,
    before: &Assigned,
    after: &Assigned,
) -> usize {
    let mut claimed = SortedSet::new();
    let mut moved = 0;
    for ((topics_wanted, held), now) in subscriptions.iter().zip(before).zip(after) {
        for partition in held {
            let exists = topics
                .get(&partition.topic)
                .is_some_and(|n| partition.index.0 < *n);
            let valid =
                exists && topics_wanted.contains(&partition.topic) && claimed.insert(*partition);
            moved += usize::from(valid && !now.contains(partition));
        }
    }
    moved
}

/// Returns the minimum number of moves that balances one topic, given each member's current count in `held`.
fn fewest_moves(mut held: Vec<usize>, partitions: usize) -> usize {
    held.sort_unstable_by(|a, b| b.cmp(a));
    let each = partitions / held.len();
    let extras = partitions % held.len();
    let quota = |rank: usize| each + usize::from(rank < extras);
    held.iter()
        .enumerate()
        .map(|(rank, held)| held.saturating_sub(quota(rank)))
        .sum()
}

proptest! {
    #[test]
    fn every_partition_has_one_owner_and_assignments_are_balanced(
        topics in topics(), subscriptions in any::<bool>().prop_flat_map(subscriptions), held in claims(),
    ) {
        let assigned = run(&topics, &subscriptions, &held);
        check_complete(&topics, &subscriptions, &assigned);
        check_balanced(&topics, &subscriptions, &assigned);
    }

    #[test]
    fn assigning_again_moves_nothing(
        topics in topics(), subscriptions in any::<bool>().prop_flat_map(subscriptions), held in claims(),
    ) {
        let assigned = run(&topics, &subscriptions, &held);
        prop_assert_eq!(&run(&topics, &subscriptions, &assigned), &assigned);
    }

    #[test]
    fn one_topic_moves_as_little_as_possible(
        partitions in 1..12_u32, subscriptions in subscriptions(true), held in claims(),
    ) {
        let topics = Topics::from([(topic(0), partitions)]);
        let assigned = run(&topics, &subscriptions, &held);
        let mut valid = SortedSet::new();
        let mut holds = |own: &Vec<PartitionId>| {
            own.iter()
                .filter(|p| p.topic == topic(0) && p.index.0 < partitions && valid.insert(**p))
                .count()
        };
        let mut held_by = |index| held.get(index).map_or(0, &mut holds);
        let held_counts: Vec<usize> = (0..subscriptions.len()).map(&mut held_by).collect();
        prop_assert_eq!(
            moved(&topics, &subscriptions, &held, &assigned),
            fewest_moves(held_counts, partitions as usize)
        );
    }

    #[test]
    fn a_new_member_causes_few_moves_between_other_members(topics in topics(), subscriptions in subscriptions(true)) {
        let before = run(&topics, &subscriptions, &vec![]);
        let more: Subscriptions = subscriptions.iter().chain(subscriptions.first()).cloned().collect();
        let after = run(&topics, &more, &before);
        let taken = after.last().unwrap().len();
        let moves = moved(&topics, &subscriptions, &before, &after);
        // Per-topic balance may cost one swap per topic, on top of the newcomer's partitions.
        prop_assert!(moves <= taken + topics.len(), "{} moves for {}", moves, taken);
        if topics.len() == 1 {
            prop_assert_eq!(moves, taken);
        }
    }
}

#[test]
fn only_the_partitions_of_a_leaving_member_move() {
    let topics = Topics::from([(topic(0), 12)]);
    let topics_wanted: SortedSet<TopicId> = [topic(0)].into();
    let before = run(&topics, &vec![topics_wanted.clone(); 4], &vec![]);
    let after = run(&topics, &vec![topics_wanted; 3], &before[1..].to_vec());
    for (was, is) in before[1..].iter().zip(&after) {
        assert!(was.iter().all(|partition| is.contains(partition)));
        assert_eq!(is.len(), 4);
    }
}

#[test]
fn new_partitions_go_to_the_least_loaded_members() {
    let topics_wanted: SortedSet<TopicId> = [topic(0), topic(1)].into();
    let subscriptions = vec![topics_wanted; 3];
    let before = run(&Topics::from([(topic(0), 4)]), &subscriptions, &vec![]);
    let grown = Topics::from([(topic(0), 5), (topic(1), 1)]);
    let after = run(&grown, &subscriptions, &before);
    assert_eq!(moved(&grown, &subscriptions, &before, &after), 0);
    assert_eq!(after.iter().map(Vec::len).collect::<Vec<_>>(), [2, 2, 2]);
}

#[test]
fn a_group_of_a_thousand_members_gets_a_balanced_assignment() {
    let topics: Topics = (0..100).map(|number| (topic(number), 100)).collect();
    let subscriptions: Subscriptions = vec![topics.keys().copied().collect(); 1_000];
    let before = run(&topics, &subscriptions, &vec![]);
    let after = run(&topics, &subscriptions[1..].to_vec(), &before[1..].to_vec());
    check_complete(&topics, &subscriptions[1..].to_vec(), &after);
    assert!(after.iter().all(|own| own.len() == 10 || own.len() == 11));
}
