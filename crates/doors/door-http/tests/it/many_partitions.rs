//! A topic with the maximum number of partitions.

use model::limits::{HTTP_HEAD_BYTES_MAX, PARTITIONS_PER_TOPIC_MAX};
use model::{Offset, PartitionIndex};
use reqwest::Method;
use serde_json::json;
use wire::Cursor;

use crate::node::{Node, cursor, execute, messages, node};

async fn node_with_topic() -> Node {
    let node = node().await;
    let topic = json!({"name": "t", "partitions": PARTITIONS_PER_TOPIC_MAX});
    node.create(topic).await;
    for partition in [0, PARTITIONS_PER_TOPIC_MAX - 1] {
        node.publish_to(partition, "m").await;
    }
    node
}

#[tokio::test(start_paused = true)]
async fn readers_reach_the_end_of_ten_thousand_partitions() {
    let node = node_with_topic().await;
    let (status, first) = node.get("/poll?topic=t&from=earliest&max=1").await;
    assert_eq!((status, messages(&first).len()), (200, 1));
    let after = |response| format!("topic=t&timeout_ms=0&cursor={}", cursor(response));
    let (status, second) = node.get(&format!("/poll?{}", after(&first))).await;
    assert_eq!((status, messages(&second).len()), (200, 1), "{second:.200}");
    let (status, end) = node.get(&format!("/poll?{}", after(&second))).await;
    assert_eq!((status, messages(&end).len()), (200, 0), "{end:.200}");

    // This cursor is too long for a query. Its offsets are past the end, so a range error proves it was parsed.
    let topic = cursor(&end).parse::<Cursor>().unwrap().topic();
    let far = |index: u32| Offset::new(u64::from(index).pow(3) + 9).unwrap();
    let far = (0..PARTITIONS_PER_TOPIC_MAX).map(|index| (PartitionIndex(index), far(index)));
    let long = Cursor::new(topic, far).encode();
    assert!(long.len() > HTTP_HEAD_BYTES_MAX);
    // A stream has already sent its status, and reports the error as an event.
    for (path, expected) in [("/topics/t/fetch", 409), ("/topics/t/stream", 200)] {
        let request = node.request(Method::POST, path);
        let (status, refused) = execute(request.json(&json!({"cursor": long}))).await;
        assert_eq!(status, expected, "{path}: {refused}");
        let is_said = refused.to_string().contains("offset_out_of_range");
        assert!(is_said, "{path}: {refused}");
    }
}
