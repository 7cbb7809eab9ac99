use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use super::*;
use crate::ranges::Ranges;

const PRODUCER: &str = r#"{"producer_id":1,"epoch":0,"topic":{"name":"t","id":"0","partitions":1,"max_message_bytes":99}}"#;
const RECEIPT: &str = r#"{"topic":"t","partition":0,"offset":0,"timestamp":0,"mode":"leader","epoch":0,"copies":1,"last_offset":0}"#;
const OUT_OF_ORDER: &str = r#"{"error":{"code":"out_of_order_sequence","message":"gap"}}"#;

fn respond(mut stream: TcpStream, status: u16, body: &str) {
    let head = format!(
        "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-type: application/json\r\n\r\n"
    );
    stream.write_all((head + body).as_bytes()).unwrap();
}

/// Connects to a server that hands the connection of each batch to the test.
async fn sender() -> (Arc<BatchSender>, UnboundedReceiver<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let (arrived, batches) = unbounded_channel();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4096];
            let _ = stream.read(&mut request);
            match &request {
                it if it.starts_with(b"POST /topics") => arrived.send(stream).unwrap(),
                it if it.starts_with(b"POST /producers") => respond(stream, 200, PRODUCER),
                _ => respond(stream, 404, ""),
            }
        }
    });
    let retry = Retry {
        time: Duration::from_secs(60),
        is_explicit: true,
    };
    let (client, topic) = (Client::new(&url.into()).unwrap(), "t".parse().unwrap());
    let sender = BatchSender::new(&client, &topic, None, retry, |_| {}).await;
    (Arc::new(sender.unwrap()), batches)
}

#[tokio::test]
async fn a_batch_is_retried_if_its_predecessor_completed_before_the_rejection_arrived() {
    let (sender, mut batches) = sender().await;
    let deliver = |line| {
        let (sender, mut lines) = (Arc::clone(&sender), Ranges::default());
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
    respond(of_first, 200, RECEIPT);
    first.await.unwrap().unwrap();
    respond(of_second, 409, OUT_OF_ORDER);
    let retry = tokio::select! {
        retry = batches.recv() => retry.unwrap(),
        outcome = &mut second => panic!("no retry: {outcome:?}"),
    };

    // Without a predecessor, the gap is real.
    respond(retry, 409, OUT_OF_ORDER);
    let failure = second.await.unwrap().unwrap_err();
    assert_eq!(failure.error.code(), Some(ErrorCode::OutOfOrderSequence));
}
