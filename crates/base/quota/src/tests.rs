use alloc::vec::Vec;
use core::time::Duration;

use model::Instant;

use crate::Quota::{BytesInPerSecond, BytesOutPerSecond, Connections, RetainedNames, Sessions};
use crate::*;

fn user(limits: &[(Quota, u64)]) -> Tenant {
    Tenant::new("ann", &quotas(limits), TenantMemory::default())
}

fn quotas(limits: &[(Quota, u64)]) -> Quotas {
    let mut quotas = Quotas::default();
    for (quota, value) in limits {
        quotas.set(*quota, Some(*value));
    }
    quotas
}

/// Takes objects until the tenant is refused, and returns their number.
fn flood(tenant: &Tenant, capacity: usize, held: &mut Vec<QuotaHolding>) -> usize {
    let before = held.len();
    while let Ok(more) = QuotaHolding::acquire(
        tenant.clone(),
        Connections,
        Budget::new(capacity, held.len()),
    ) {
        held.push(more);
    }
    held.len() - before
}

#[test]
fn each_flood_leaves_room_for_the_next_user() {
    let rows = [
        (8, [8, 0, 0]),
        (1_000, [969, 26, 3]),
        (10_500, [10_172, 271, 33]),
    ];
    for (capacity, expected) in rows {
        let users = [(); 3].map(|()| user(&[]));
        let mut held = Vec::new();
        let taken = users.each_ref().map(|it| flood(it, capacity, &mut held));
        assert_eq!(taken, expected);
        assert_eq!(flood(&users[0], capacity, &mut held), 0);
        flood(&Tenant::default(), capacity, &mut held);
        assert_eq!(held.len(), capacity);
    }
}

#[test]
fn only_a_small_user_takes_from_the_closed_part_of_a_pool() {
    let budget = Budget::new(6400, 4800).with_open(0);
    for (held, room) in [(0, 400), (300, 100), (400, 0), (4800, 0)] {
        let tenant = user(&[]);
        tenant.hold(RetainedNames, 1, held);
        assert_eq!(tenant.byte_room(Sessions, budget), room, "{held}");
    }
    assert_eq!(Tenant::default().byte_room(Sessions, budget), 0);
}

#[test]
fn a_quota_applies_to_what_is_held_now() {
    let tenant = user(&[(Connections, 2)]);
    let mut held = Vec::new();
    assert_eq!(flood(&tenant, 1000, &mut held), 2);
    let reached = Err(Shortage::Quota(Connections, 2));
    assert_eq!(tenant.check_quota(Connections, 1), reached);
    held.pop();
    assert_eq!(flood(&tenant, 1000, &mut held), 1);
    tenant.set_quotas(&quotas(&[(Connections, 1)]));
    assert_eq!(tenant.check_quota(Connections, 0), Ok(()));
    let defaults = quotas(&[(Connections, 1), (Sessions, 7)]);
    tenant.set_quotas(&quotas(&[(Connections, UNLIMITED)]).or(&defaults));
    assert_eq!(
        [Connections, Sessions].map(|it| tenant.limit(it)),
        [None, Some(7)]
    );
}

#[test]
fn a_holding_moves_with_its_amounts() {
    let [ann, bob] = [(); 2].map(|()| user(&[]));
    let totals = || [&ann, &bob].map(|it| (it.count(Sessions), it.bytes(Sessions)));
    let mut holding = QuotaHolding::new(Tenant::default(), Sessions);
    holding.set(1, 500);
    holding.adopt(&ann);
    holding.adopt(&bob);
    holding.assign(&Tenant::default());
    assert_eq!(totals(), [(1, 500), (0, 0)]);
    holding.assign(&bob);
    holding.set(1, 200);
    assert_eq!(totals(), [(0, 0), (1, 200)]);
    drop(holding);
    assert_eq!(totals(), [(0, 0); 2]);
    assert!(ann.is_unused() && bob.is_unused());
}

#[test]
fn a_rate_allows_a_burst_of_one_second() {
    let tenant = user(&[(BytesInPerSecond, 2000)]);
    let at = |seconds| Instant::ZERO.after(Duration::from_secs(seconds));
    // The time of a transfer, its bytes, and the delay after it in milliseconds.
    for (time, bytes, delay) in [
        (9, 2000, 0),
        (9, 1000, 500),
        (10, 4000, 1500),
        (60, 3000, 500),
    ] {
        for rate in [BytesInPerSecond, BytesOutPerSecond] {
            tenant.transfer(rate, bytes, at(time));
        }
        assert_eq!(tenant.delay(BytesInPerSecond, at(time)).as_millis(), delay);
        assert!(tenant.delay(BytesOutPerSecond, at(time)).is_zero());
    }
    tenant.set_quotas(&Quotas::default());
    assert!(tenant.delay(BytesInPerSecond, at(60)).is_zero());
}

#[test]
fn the_list_of_quotas_is_in_the_order_of_their_tags() {
    for (tag, quota) in Quota::ALL.into_iter().enumerate() {
        assert_eq!(
            (quota as usize, Quota::named(quota.name())),
            (tag, Some(quota))
        );
    }
}

#[test]
fn a_pool_pays_for_the_tenants_that_hold_a_part_of_it() {
    const CAPACITY: usize = 8 << 20;
    let memory = TenantMemory::default();
    let new_user = || Tenant::new("ann", &Quotas::default(), memory.clone());
    let room = |used| new_user().byte_room(Sessions, Budget::new(CAPACITY, used));
    let before = room(0);
    let mut held = Vec::new();
    while room(100 * held.len()) >= 100 {
        let mut holding = QuotaHolding::new(new_user(), Sessions);
        holding.set(1, 100);
        held.push(holding);
    }
    assert!((16_000..17_000).contains(&held.len()), "{}", held.len());
    held.clear();
    assert_eq!(room(0), before);
}
