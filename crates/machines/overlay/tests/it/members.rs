use overlay::{Members, Peer};
use sorted::SortedSet;

fn sets() -> impl Iterator<Item = Members> {
    let small = (1_u32..1 << 9).map(|bits| {
        (0..9)
            .filter(move |n| bits >> n & 1 == 1)
            .map(Peer)
            .collect()
    });
    let sparse = (1..60_u32).map(|step| (0..40).map(|n| Peer(n * n * step % 4096)).collect());
    small.chain(sparse)
}

#[test]
fn each_member_gets_one_copy_over_few_hops() {
    for members in sets() {
        for root in members.iter() {
            let levels = members.levels(root);
            for to in members.iter().filter(|to| *to != root) {
                let place = members.place(root, to).unwrap();
                assert!(members.contains(place.parent));
                assert!(place.depth <= levels, "{place:?} of {members:?}");
                // The parent is one hop nearer to the root and has a larger scope.
                if place.parent != root {
                    let above = members.place(root, place.parent).unwrap();
                    assert_eq!(above.depth + 1, place.depth);
                    assert!(above.scope > place.scope);
                }
            }
            assert_eq!(members.place(root, root), None);
        }
    }
}

#[test]
fn subcube_members_are_ordered_by_xor_distance() {
    for members in sets() {
        for from in members.iter() {
            let mut seen = SortedSet::new();
            for level in 1..=members.levels(from) {
                let subcube: Vec<Peer> = members.subcube(from, level).collect();
                let opposite = from.0 ^ (1 << (level - 1));
                let distances: Vec<u32> = subcube.iter().map(|peer| peer.0 ^ opposite).collect();
                assert!(distances.is_sorted(), "{subcube:?}");
                assert!(
                    distances
                        .iter()
                        .all(|distance| *distance < 1 << (level - 1))
                );
                seen.extend(subcube);
            }
            // The subcubes together contain every other member.
            assert_eq!(seen.len() + 1, members.len());
        }
    }
}
