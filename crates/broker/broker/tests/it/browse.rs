//! Browsing: pages, searches, and following from a head.

mod follow;
mod model_test;

use std::time::Duration;

use broker::{
    Broker, BrowsePage, BrowseRequest, Delivered, GapReason, Publish, ReadAllowance, ReadMode,
    SearchFields, SearchFilter,
};
use model::{NodeId, PartitionIndex, StartAt, TopicName};
use wire::cursor::{BrowseCursor, BrowseKind};

use crate::any_node::{led_by, spread};
use crate::calls::Calls as _;
use crate::cluster::Hub;
use crate::fixtures::{assert_code, batch_builder, gap, offset, record, texts, time, timed, topic};
use crate::node::{Engine, Node};

pub(crate) fn first_page(topic: &TopicName, kind: BrowseKind, max_records: usize) -> BrowseRequest {
    let from = match kind {
        BrowseKind::Oldest => StartAt::Earliest,
        _ => StartAt::Latest,
    };
    BrowseRequest {
        topic: topic.clone(),
        cursor: BrowseCursor::new(kind, from),
        partitions: None,
        search: None,
        max_records,
        max_bytes: ReadAllowance::default(),
        truncate: None,
        wait: Duration::ZERO,
        mode: ReadMode::Subscribing,
    }
}

/// Follows `next` to the end, passing each cursor through its text form.
pub(crate) async fn pages(broker: &Broker, mut request: BrowseRequest) -> Vec<BrowsePage> {
    let mut pages = Vec::new();
    loop {
        let page = broker.browse(request.clone()).await.unwrap();
        assert_eq!(page.unavailable, []);
        assert!(page.records.len() <= request.max_records);
        let next = page.next.as_ref().map(|it| it.encode().parse().unwrap());
        pages.push(page);
        let Some(next) = next else {
            return pages;
        };
        assert_ne!(request.cursor, next, "a page made no progress");
        request.cursor = next;
    }
}

pub(crate) fn records(pages: &[BrowsePage]) -> Vec<Delivered> {
    let records = pages.iter().flat_map(|page| &page.records);
    records.map(|it| it.delivered.clone()).collect()
}

fn shown(page: &BrowsePage) -> Vec<String> {
    texts(&records(std::slice::from_ref(page)))
}

fn at(cursor: &BrowseCursor, request: &BrowseRequest) -> BrowseRequest {
    BrowseRequest {
        cursor: cursor.clone(),
        ..request.clone()
    }
}

#[tokio::test(start_paused = true)]
async fn a_page_starts_at_a_time_or_an_offset() {
    use BrowseKind::{Newest, Oldest};
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    for number in 0..6_u32 {
        let record = timed(1000 + 10 * u64::from(number), &number.to_string());
        let publish = Publish::new(&name, vec![record]).to(PartitionIndex(number % 2));
        node.submit(publish).await;
    }
    for (kind, from, expected) in [
        (Newest, StartAt::Time(time(1020)), "210"),
        (Newest, StartAt::Time(time(1019)), "10"),
        (Newest, StartAt::Time(time(1)), ""),
        (Newest, StartAt::Offset(offset(1)), "3210"),
        (Newest, StartAt::Offset(offset(99)), "543210"),
        (Newest, StartAt::Earliest, "10"),
        (Oldest, StartAt::Time(time(1020)), "2345"),
        (Oldest, StartAt::Offset(offset(2)), "45"),
        (Oldest, StartAt::Latest, ""),
    ] {
        let request = at(&BrowseCursor::new(kind, from), &first_page(&name, kind, 2));
        let found = texts(&records(&pages(&node.broker, request).await));
        assert_eq!(found.concat(), expected, "{kind:?} {from:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_timestamp_at_the_end_of_a_partition_does_not_hide_its_newer_records() {
    let (node, name) = Node::with_topic(Engine::Log, 2).await;
    let earlier = (0..200).map(|it| timed(2000 + it, "earlier")).collect();
    node.submit(Publish::new(&name, earlier).to(PartitionIndex(1)))
        .await;
    for record in [timed(3000, "newest"), timed(1000, "replayed")] {
        node.submit(Publish::new(&name, vec![record]).to(PartitionIndex(0)))
            .await;
    }
    let pages = pages(&node.broker, first_page(&name, BrowseKind::Newest, 10)).await;
    assert!(shown(&pages[0]).contains(&"newest".to_owned()));
    assert_eq!(records(&pages).len(), 202);
}

#[tokio::test(start_paused = true)]
async fn paging_continues_while_records_are_deleted() {
    let node = Node::new(Engine::Log).await;
    let name = node.add_topic("t", 1).await;
    let broker = &node.broker;
    node.send(&name, &["0", "1", "2", "3", "4", "5"]).await;
    let mut rest = Vec::new();
    for kind in [BrowseKind::Newest, BrowseKind::Oldest] {
        let request = first_page(&name, kind, 1);
        let page = broker.browse(request.clone()).await.unwrap();
        rest.push(at(&page.next.unwrap(), &first_page(&name, kind, 9)));
    }
    let first = PartitionIndex(0);
    broker.delete_before(&name, first, offset(3)).await;
    let older = broker.browse(rest[0].clone()).await.unwrap();
    assert_eq!((shown(&older).concat(), older.next), ("43".into(), None));
    let newer = broker.browse(rest[1].clone()).await.unwrap();
    assert_eq!(shown(&newer).concat(), "345");
    assert_eq!(newer.gaps, [gap(first, 1..3, GapReason::Deleted)]);

    broker.delete_topic(&name).await.unwrap();
    assert_code!(broker.browse(rest[0].clone()).await, "unknown_topic");
    node.add_topic("t", 1).await;
    assert_code!(broker.browse(rest[0].clone()).await, "foreign_cursor");
}

#[tokio::test(start_paused = true)]
async fn large_records_after_small_ones_are_paged_within_the_byte_limit() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    let large = "x".repeat(700_000);
    for _ in 0..6 {
        node.send(&name, &[&large]).await;
    }
    node.send(&name, &["small"; 100]).await;
    let request = BrowseRequest {
        max_bytes: ReadAllowance::new(1 << 20),
        ..first_page(&name, BrowseKind::Newest, 1000)
    };
    let pages = pages(&node.broker, request).await;
    let counts: Vec<_> = pages.iter().map(|page| page.records.len()).collect();
    assert_eq!(counts, [102, 2, 2]);
    let offsets = records(&pages).into_iter().map(|it| it.offset.get());
    assert!(offsets.eq((0..106).rev()));
}

#[tokio::test(start_paused = true)]
async fn a_search_is_bounded_and_continues_with_the_next_page() {
    let (node, name) = Node::with_topic(Engine::Log, 1).await;
    node.send(&name, &["a Needle"]).await;
    let hay = batch_builder(&["x".repeat(1_000_000)]);
    let hay = compress::build(hay, wire::Compression::Lz4).unwrap();
    for _ in 0..70 {
        node.send_batch(&name, hay.clone()).await;
    }
    let fields = SearchFields {
        message: false,
        ..SearchFields::ALL
    };
    let request = BrowseRequest {
        search: Some(SearchFilter::new("needle", fields)),
        ..first_page(&name, BrowseKind::Newest, 5)
    };
    let pages = pages(&node.broker, request).await;
    assert!(pages.len() > 1);
    assert_eq!(records(&pages), []);
    assert_eq!(pages.iter().map(|page| page.scanned).sum::<u64>(), 71);
}

#[tokio::test(start_paused = true)]
async fn a_browse_cursor_keeps_its_position_in_unavailable_partitions() {
    let (hub, nodes) = Hub::of(3).await;
    let name = spread(&nodes, "t", 3).await;
    let broker = &nodes[0].broker;
    for partition in 0..3 {
        broker
            .send_one(&name, partition, &partition.to_string())
            .await;
    }
    let away = led_by(broker, &name, NodeId(2))[0];
    let request = first_page(&name, BrowseKind::Newest, 9);
    let head = broker.browse(request.clone()).await.unwrap().head;
    broker.send_one(&name, away, "new").await;

    hub.cut(NodeId(2), true);
    let page = broker.browse(request.clone()).await.unwrap();
    let followed = broker.browse(at(&head, &request)).await.unwrap();
    assert_eq!((page.records.len(), followed.records.len()), (2, 0));
    for unavailable in [&page.unavailable, &followed.unavailable] {
        let named: Vec<_> = unavailable
            .iter()
            .map(|it| (it.partition.0, it.node))
            .collect();
        assert_eq!(named, [(away, Some(NodeId(2)))]);
    }

    hub.cut(NodeId(2), false);
    let rest = broker
        .browse(at(&page.next.unwrap(), &request))
        .await
        .unwrap();
    assert_eq!(shown(&rest), ["new".to_owned(), away.to_string()]);
    let followed = broker.browse(at(&followed.head, &request)).await.unwrap();
    assert_eq!(shown(&followed), ["new"]);
}

#[tokio::test(start_paused = true)]
async fn a_later_page_reads_only_the_partitions_near_its_records() {
    let (hub, nodes) = Hub::of(3).await;
    let name = spread(&nodes, "t", 300).await;
    let broker = &nodes[0].broker;
    let all = (0..900).map(|number| model::Record {
        key: Some(number.to_string().into()),
        timestamp: Some(time(number)),
        ..record("m")
    });
    let publish = Publish::new(&name, all.collect());
    broker.submit(publish).await;
    let request = first_page(&name, BrowseKind::Newest, 5);
    let first = broker.browse(request.clone()).await.unwrap();
    assert_eq!(first.records.len(), 5);
    let before = hub.calls();
    let second = broker
        .browse(at(&first.next.unwrap(), &request))
        .await
        .unwrap();
    assert!(hub.calls() - before < 100, "{}", hub.calls() - before);
    let times = records(&[second]).into_iter().map(|it| it.record.timestamp);
    assert!(times.eq((890..895).rev().map(|it| Some(time(it)))));
}

#[tokio::test(start_paused = true)]
async fn a_passive_read_does_not_subscribe_the_node() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(3, 1).await;
    let stores = |broker: &&Broker| broker.can_read_passively(&name).unwrap();
    let request = first_page(&name, BrowseKind::Newest, 9);
    let brokers = || nodes.iter().map(|node| &node.broker);
    brokers()
        .find(stores)
        .unwrap()
        .send_texts(&name, &["m"])
        .await;
    let other = brokers().find(|it| !stores(it)).unwrap();
    let passive = BrowseRequest {
        mode: ReadMode::Passive,
        ..request.clone()
    };
    let page = other.browse(passive).await.unwrap();
    assert_eq!(
        (page.is_stored, page.records.len(), stores(&other)),
        (false, 0, false)
    );
    assert_eq!(shown(&other.browse(request).await.unwrap()), ["m"]);
    assert!(stores(&other));

    let missing = first_page(&topic("missing"), BrowseKind::Newest, 9);
    assert_code!(other.browse(missing).await, "unknown_topic");
}

#[tokio::test(start_paused = true)]
async fn the_first_page_of_a_gossip_topic_on_a_node_has_all_acknowledged_records() {
    let (_hub, nodes, name) = Hub::with_gossip_topic(4, 1).await;
    let brokers = nodes.iter().map(|node| &node.broker);
    let (assigned, others): (Vec<_>, Vec<_>) =
        brokers.partition(|it| it.can_read_passively(&name).unwrap());
    for (broker, count) in others.into_iter().zip(1_usize..) {
        assigned[0].send_texts(&name, &["m"]).await;
        let request = first_page(&name, BrowseKind::Newest, 9);
        let page = broker.browse(request).await.unwrap();
        assert_eq!(page.records.len(), count, "{page:?}");
    }
}
