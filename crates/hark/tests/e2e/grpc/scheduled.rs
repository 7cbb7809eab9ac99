//! Delayed messages over gRPC.

use grpc_api::{
    CancelScheduledRequest, Done, ListScheduledRequest, ListScheduledResponse, PublishRequest,
};

use super::client::message;
use super::{publish_all, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_are_scheduled_listed_and_cancelled() {
    let (_dir, _node, hark) = start().await;
    let delayed = |id: &str, delay_ms| PublishRequest {
        id: id.to_owned(),
        delay_ms: Some(delay_ms),
        ..message("t", id)
    };
    let receipt = hark.publish(delayed("a", 3_600_000)).await.unwrap();
    assert!(receipt.id == "a" && receipt.deliver_at.is_some());
    let sent = vec![
        delayed("b", 3_600_000),
        delayed("c", u64::MAX),
        message("t", "now"),
    ];
    let outcomes = publish_all(&hark, sent).await.into_iter();
    let ids: Vec<_> = outcomes.map(|it| it.map(|receipt| receipt.id)).collect();
    assert_eq!(
        ids,
        [
            Ok("b".into()),
            Err("invalid_request".into()),
            Ok(String::new())
        ]
    );

    let topic = "t".to_owned();
    let id = "a".to_owned();
    let list = ListScheduledRequest {
        topic: topic.clone(),
        ..ListScheduledRequest::default()
    };
    let cancel = CancelScheduledRequest { topic, id };
    let _: Done = hark.call("CancelScheduled", cancel).await.unwrap();
    let page: ListScheduledResponse = hark.call("ListScheduled", list).await.unwrap();
    assert_eq!((page.total, page.messages[0].id.as_str()), (1, "b"));
}
