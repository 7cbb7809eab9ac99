//! Subscriptions to several topics and patterns.

use grpc_api::{Record, SubscribeRequest};

use super::{commit, follow, member, message, next, records, start};

fn topics(records: &[Record]) -> Vec<&str> {
    let mut topics = Vec::from_iter(records.iter().map(|it| it.topic.as_str()));
    topics.sort_unstable();
    topics
}

#[tokio::test]
async fn streams_follow_patterns_alone_and_in_a_group() {
    let (_dir, _node, hark) = start().await;
    hark.publish(message("t.old", "1")).await.unwrap();
    let list = SubscribeRequest {
        topics: vec!["t.*".to_owned(), "audit".to_owned()],
        ..follow("", "")
    };
    let mut alone = hark.subscribe(list.clone()).await;
    assert_eq!(next(&mut alone).await.records, []);
    let mut in_group = hark.subscribe(member("t.*", "one")).await;
    hark.publish(message("t.new", "2")).await.unwrap();
    let (found, cursor) = records(&mut alone, 1).await;
    assert_eq!(topics(&found), ["t.new"]);
    let (found, done) = records(&mut in_group, 2).await;
    assert_eq!(topics(&found), ["t.new", "t.old"]);
    commit(&hark, "one", done).await.unwrap();
    drop(in_group);

    hark.publish(message("t.old", "3")).await.unwrap();
    for request in [SubscribeRequest { cursor, ..list }, member("t.*", "one")] {
        let (found, _) = records(&mut hark.subscribe(request).await, 1).await;
        assert_eq!((topics(&found), found[0].offset), (vec!["t.old"], 1));
    }
}
