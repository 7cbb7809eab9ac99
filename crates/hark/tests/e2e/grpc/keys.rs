//! Subscriptions with a filter.

use grpc_api::{PublishRequest, SubscribeRequest};

use super::{follow, member, message, next, number, records, start};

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
