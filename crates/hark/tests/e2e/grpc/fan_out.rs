//! Many subscriptions to one topic.

use grpc_api::SubscribeRequest;

use super::{follow, message, records, start};

#[tokio::test]
async fn subscribers_get_the_same_records_and_cursors_to_resume_from() {
    let (_dir, _node, hark) = start().await;
    let mut streams = Vec::new();
    for _ in 0..5 {
        streams.push(hark.subscribe(follow("t", "earliest")).await);
    }
    let mut cursors = Vec::new();
    for round in 0..4_u8 {
        hark.publish(message("t", [round])).await.unwrap();
        for stream in &mut streams {
            let (found, cursor) = records(stream, 1).await;
            assert_eq!(found[0].message.as_deref(), Some(&[round][..]));
            cursors.push(cursor);
        }
    }
    let cursor = cursors.swap_remove(2 * streams.len());
    let mut resumed = hark
        .subscribe(SubscribeRequest {
            cursor,
            ..follow("t", "")
        })
        .await;
    assert_eq!(
        records(&mut resumed, 1).await.0[0].message.as_deref(),
        Some(&[3][..])
    );
}
