use super::*;

fn source(number: usize) -> SourceAddress {
    let number = u32::try_from(number).unwrap();
    SourceAddress::of(std::net::Ipv4Addr::from_bits(number).into())
}

fn is_evicted(slot: &mut HandshakeSlot) -> bool {
    slot.evicted.try_recv() == Err(oneshot::error::TryRecvError::Closed)
}

/// Returns the indexes of the slots that were not evicted.
fn left(waiting: &mut [HandshakeSlot]) -> Vec<usize> {
    let places = waiting.iter_mut().enumerate();
    let left = places.filter_map(|(place, one)| (!is_evicted(one)).then_some(place));
    left.collect()
}

#[test]
fn an_address_over_its_limit_loses_its_oldest_connection() {
    let limiter = HandshakeLimiter::default();
    let known = KnownSources::default();
    let mut slots: Vec<_> = (0..PEER_HANDSHAKES_PER_ADDRESS_MAX + 3)
        .map(|_| limiter.acquire(source(1), &known).unwrap())
        .collect();
    let expected: Vec<usize> = (3..slots.len()).collect();
    assert_eq!(left(&mut slots), expected);
    assert_eq!(limiter.0.lock().count, PEER_HANDSHAKES_PER_ADDRESS_MAX);
    assert_eq!(
        limiter.0.lock().eviction_log.permit(),
        None,
        "the warning is rate-limited"
    );
    let mut other = limiter.acquire(source(2), &known).unwrap();
    assert!(!is_evicted(&mut other));
    assert_eq!(left(&mut slots), expected, "there is room for others");
}

#[test]
fn a_known_source_may_use_all_slots() {
    let limiter = HandshakeLimiter::default();
    let known = KnownSources::default();
    known.add(source(1));
    let mut slots: Vec<_> = (0..PEER_HANDSHAKES_MAX)
        .map(|_| limiter.acquire(source(1), &known).unwrap())
        .collect();
    assert_eq!(left(&mut slots).len(), PEER_HANDSHAKES_MAX);
    assert!(limiter.acquire(source(2), &known).is_none(), "unknown");
    known.add(source(3));
    let mut newcomer = limiter.acquire(source(3), &known).unwrap();
    assert!(!is_evicted(&mut newcomer));
    assert_eq!(left(&mut slots).len(), PEER_HANDSHAKES_MAX - 1);
}

#[test]
fn a_flood_from_many_sources_evicts_the_busiest_then_the_oldest() {
    let limiter = HandshakeLimiter::default();
    let known = KnownSources::default();
    known.add(source(0));
    let mut node = limiter.acquire(source(0), &known).unwrap();
    let mut slots: Vec<_> = (1..PEER_HANDSHAKES_MAX)
        .map(|number| limiter.acquire(source(number), &known).unwrap())
        .collect();
    // The source with two connections loses one, although other sources have older connections.
    let mut twice = limiter.acquire(source(100), &known).unwrap();
    assert!(is_evicted(&mut slots[99]));
    assert!(!is_evicted(&mut twice));
    let newcomer = limiter.acquire(source(5000), &known).unwrap();
    assert!(is_evicted(&mut slots[0]));
    assert!(!is_evicted(&mut node), "it is known");
    drop((node, slots, twice, newcomer));
    let limiter = limiter.0.lock();
    assert_eq!((limiter.count, limiter.by_source.len()), (0, 0));
}

#[tokio::test]
async fn an_evicted_connection_is_notified() {
    let limiter = HandshakeLimiter::default();
    let known = KnownSources::default();
    let mut first = limiter.acquire(source(1), &known).unwrap();
    let _others: Vec<_> = (0..PEER_HANDSHAKES_PER_ADDRESS_MAX)
        .map(|_| limiter.acquire(source(1), &known).unwrap())
        .collect();
    first.evicted().await;
}
