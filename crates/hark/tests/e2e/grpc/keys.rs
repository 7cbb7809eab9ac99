//! Subscriptions with a filter, lookups and conditional publishes.

use grpc_api::{
    LastRequest, LastResponse, PublishIfRequest, PublishIfResponse, PublishRequest,
    SubscribeRequest,
};

use super::{code_of, follow, member, message, next, number, records, start};

#[tokio::test]
async fn a_stream_starts_with_the_last_records_of_a_prefix_and_follows_it() {
    let (_dir, _node, hark) = start().await;
    let publish = async |number: u8| {
        let key = Some(vec![0xff, number % 2, number].into());
        let request = PublishRequest {
            key,
            ..message("t", number.to_string())
        };
        hark.publish(request).await.unwrap();
    };
    for number in 0..6 {
        publish(number).await;
    }
    let filtered = |request| SubscribeRequest {
        key_prefix: Some(vec![0xff, 0].into()),
        ..request
    };
    let mut stream = hark.subscribe(filtered(follow("t", "last:2"))).await;
    let first = next(&mut stream).await;
    assert!(first.filtered);
    for number in 7..9 {
        publish(number).await;
    }
    let (rest, _) = records(&mut stream, 3 - first.records.len()).await;
    assert_eq!(
        Vec::from_iter(first.records.iter().chain(&rest).map(number)),
        [2, 4, 8]
    );
    let mut in_group = hark.subscribe(filtered(member("t", "c"))).await;
    let refused = in_group.message().await.unwrap_err();
    assert!(refused.message().contains("cannot filter"), "{refused}");
}

#[tokio::test]
async fn a_version_holds_until_its_key_changes() {
    let (_dir, _node, hark) = start().await;
    let publish_if = async |version: &str, texts: &[&str]| {
        let keyed = |text: &&str| PublishRequest {
            key: Some("k".into()),
            ..message("t", *text)
        };
        let request = PublishIfRequest {
            messages: texts.iter().map(keyed).collect(),
            if_version: version.to_owned(),
        };
        hark.call::<PublishIfResponse>("PublishIf", request).await
    };
    let receipts = publish_if("absent", &["0", "1"]).await.unwrap().receipts;

    let request = LastRequest {
        topic: "t".to_owned(),
        key: Some("k".into()),
        require_current: true,
    };
    let found: LastResponse = hark.call("Last", request).await.unwrap();
    assert_eq!(found.record.unwrap().version, receipts[1].version);

    let refused = publish_if(&receipts[0].version, &["9"]).await.unwrap_err();
    assert_eq!(code_of(&refused), Some("condition_failed"));
    publish_if(&receipts[1].version, &["2"]).await.unwrap();

    let mut stream = hark.subscribe(follow("t", "earliest")).await;
    let (stored, _) = records(&mut stream, 3).await;
    assert_eq!(Vec::from_iter(stored.iter().map(number)), [0, 1, 2]);
    assert_eq!(stored[0].version, receipts[0].version);
}
