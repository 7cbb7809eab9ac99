use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::ranges::Ranges;
use crate::testing::{Exchange, client_of, serve};

const PRODUCER: &str = r#"{"producer_id":1,"epoch":0,"topic":{"name":"t","id":"0","partitions":1,"max_message_bytes":99}}"#;
const RECEIPT: &str = r#"{"topic":"t","partition":0,"offset":0,"timestamp":0,"mode":"leader","epoch":0,"copies":1,"last_offset":0}"#;
const OUT_OF_ORDER: &str = r#"{"error":{"code":"out_of_order_sequence","message":"gap"}}"#;

/// Connects to a server that hands the request of each batch to the test.
async fn sender() -> (Arc<BatchSender>, UnboundedReceiver<Exchange>) {
    let (arrived, batches) = unbounded_channel();
    let client = client_of(serve(move |request| match request.head[0].as_str() {
        line if line.starts_with("POST /topics") => arrived.send(request).unwrap(),
        line if line.starts_with("POST /producers") => request.respond(200, "", PRODUCER),
        _ => request.respond(404, "", ""),
    }));
    let retry = Retry {
        time: Duration::from_secs(60),
        is_explicit: true,
    };
    let topic = "t".parse().unwrap();
    let sender = BatchSender::new(&client, &topic, None, retry, |_| {}).await;
    (Arc::new(sender.unwrap()), batches)
}

#[tokio::test]
async fn a_batch_is_retried_if_its_predecessor_completed_before_the_rejection_arrived() {
    let (sender, mut batches) = sender().await;
    let deliver = |line| {
        let sender = Arc::clone(&sender);
        let mut lines = Ranges::default();
        lines.insert(line);
        let batch = ClosedBatch {
            partition: PartitionIndex(0),
            bytes: bytes::Bytes::new(),
            lines: Arc::new(lines),
            message_bytes: 0,
            has_id: false,
        };
        tokio::spawn(async move { sender.deliver(&batch).await })
    };
    let first = deliver(1);
    let of_first = batches.recv().await.unwrap();
    let mut second = deliver(2);
    let of_second = batches.recv().await.unwrap();
    of_first.respond(200, "", RECEIPT);
    first.await.unwrap().unwrap();
    of_second.respond(409, "", OUT_OF_ORDER);
    let retry = tokio::select! {
        retry = batches.recv() => retry.unwrap(),
        outcome = &mut second => panic!("no retry: {outcome:?}"),
    };

    // Without a predecessor, the gap is real.
    retry.respond(409, "", OUT_OF_ORDER);
    let failure = second.await.unwrap().unwrap_err();
    assert_eq!(failure.error.code(), Some(ErrorCode::OutOfOrderSequence));
}
