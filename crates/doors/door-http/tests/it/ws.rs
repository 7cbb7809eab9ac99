use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use serde_json::{Value, json};
use tokio::io::{AsyncWriteExt as _, DuplexStream};
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, Data, OpCode};
use tokio_tungstenite::{WebSocketStream, client_async};

use crate::node::{Node, TIMEOUT, assert_status, node, node_with, until_counted};
use crate::slow::READ_AGAIN;

type Socket = WebSocketStream<DuplexStream>;

const HEARTBEAT: Duration = Duration::from_millis(300);

pub(crate) async fn open(node: &Node, path: &str) -> Socket {
    open_with_start(node, path).await.0
}

/// Opens a socket, and returns the cursor of its first frame. A client that only publishes gets none.
async fn open_with_start(node: &Node, path: &str) -> (Socket, String) {
    let url = format!("ws://{}{path}", node.address);
    let (mut socket, _) = client_async(url, node.connect()).await.unwrap();
    if path.contains("from=none") {
        return (socket, String::new());
    }
    let first = next(&mut socket).await;
    assert_eq!(first["unavailable"], json!([]), "{first}");
    (socket, first["cursor"].as_str().unwrap().to_owned())
}

/// Returns the next frame of any kind, or `None` at the end of the connection.
async fn next_frame(socket: &mut Socket) -> Option<Message> {
    let frame = tokio::time::timeout(TIMEOUT, socket.next()).await;
    frame.expect("no frame arrived in time").map(Result::unwrap)
}

pub(crate) async fn next(socket: &mut Socket) -> Value {
    loop {
        match next_frame(socket).await {
            Some(Message::Text(text)) => return serde_json::from_str(&text).unwrap(),
            Some(Message::Ping(_) | Message::Pong(_)) => {}
            other => panic!("{other:?}"),
        }
    }
}

pub(crate) async fn send(socket: &mut Socket, frame: Value) {
    socket.send(Message::text(frame.to_string())).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_socket_resumes_from_a_cursor() {
    let node = node().await;
    for n in 0..3 {
        node.publish("t", &n.to_string()).await;
    }
    let mut socket = open(&node, "/topics/t/ws?from=earliest").await;
    let first = next(&mut socket).await;
    assert_eq!(first["record"]["message"], "0");
    drop(socket);
    let cursor = first["cursor"].as_str().unwrap();
    let mut socket = open(&node, &format!("/topics/t/ws?cursor={cursor}")).await;
    assert_eq!(next(&mut socket).await["record"]["message"], "1");
    assert_eq!(next(&mut socket).await["record"]["message"], "2");
    node.publish("t", "live").await;
    assert_eq!(next(&mut socket).await["record"]["message"], "live");
}

#[tokio::test(start_paused = true)]
async fn a_socket_that_breaks_before_its_first_record_misses_nothing() {
    let node = node().await;
    node.create(json!({"name": "wide", "partitions": 65})).await;
    node.publish("quiet", "old").await;
    for (topics, topic) in [
        ("quiet", "quiet"),
        ("wide", "wide"),
        ("missing", "missing"),
        ("quiet,wide", "quiet"),
        ("quiet,absent", "absent"),
        ("new.*", "new.one"),
    ] {
        let (socket, start) = open_with_start(&node, &format!("/topics/{topics}/ws")).await;
        drop(socket);
        node.publish(topic, topics).await;
        let mut socket = open(&node, &format!("/topics/{topics}/ws?cursor={start}")).await;
        assert_eq!(next(&mut socket).await["record"]["message"], topics);
    }
}

/// Creating the topic, and looking for an id in its predecessor, delay some publishes more than others.
#[tokio::test(start_paused = true)]
async fn pipelined_messages_keep_their_order_in_a_new_or_repartitioned_topic() {
    let node = node().await;
    let mut socket = open(&node, "/topics/t/ws?from=none").await;
    for partitions in 2..4 {
        for n in 0..100 {
            let id = (n % 2 == 0).then(|| format!("{partitions}-{n}"));
            send(&mut socket, json!({"key": "k", "message": n, "id": id})).await;
        }
        let mut offsets = Vec::new();
        for _ in 0..100 {
            offsets.push(receipt(&mut socket).await["offset"].as_u64().unwrap());
        }
        assert!(offsets.is_sorted(), "{offsets:?}");
        let topic = "t".parse().unwrap();
        node.broker.repartition(&topic, partitions).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_with_an_id_is_stored_once() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    let message = json!({"topic": "t", "message": "a", "id": "1"});
    node.post_ok("/publish", message.clone()).await;
    let mut socket = open(&node, "/topics/t/ws").await;
    send(&mut socket, message).await;
    assert_eq!(next(&mut socket).await["receipt"]["duplicate"], true);
}

#[tokio::test(start_paused = true)]
async fn a_delayed_message_gets_a_receipt_and_arrives() {
    let node = node().await;
    node.create(json!({"name": "t"})).await;
    let mut socket = open(&node, "/topics/t/ws?from=earliest").await;
    let delayed = json!({"message": "a", "id": "1", "deliver_at": 0});
    send(&mut socket, delayed).await;
    let frames = [next(&mut socket).await, next(&mut socket).await];
    assert!(frames.iter().any(|it| it["receipt"]["id"] == "1"));
    assert!(frames.iter().any(|it| it["record"]["message"] == "a"));
}

#[tokio::test(start_paused = true)]
async fn receipts_and_refusals_come_in_order() {
    let node = node().await;
    node.publish("other", "m").await;
    node.create(json!({"name": "t"})).await;
    let mut socket = open(&node, "/topics/t/ws").await;
    send(&mut socket, json!({"message": "a", "key": "k"})).await;
    send(&mut socket, json!({"message": "b", "topic": "other"})).await;
    send(&mut socket, json!({"message": "c", "partition": 7})).await;
    socket.send(Message::text("{")).await.unwrap();
    send(&mut socket, json!({"message": "d"})).await;
    let mut replies = Vec::new();
    let mut records = Vec::new();
    while replies.len() < 5 || records.len() < 2 {
        let frame = next(&mut socket).await;
        match frame.get("record") {
            Some(record) => records.push(record["message"].clone()),
            None => replies.push(frame),
        }
    }
    assert_eq!(records, ["a", "d"]);
    assert_eq!(replies[0]["receipt"]["offset"], 0);
    assert_eq!(replies[1]["error"]["code"], "invalid_request");
    assert_eq!(replies[2]["error"]["code"], "unknown_partition");
    assert_eq!(replies[3]["error"]["code"], "invalid_json");
    assert_eq!(replies[4]["receipt"]["offset"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_binary_frame_is_refused_and_the_socket_stays_open() {
    let node = node().await;
    node.publish("t", "m").await;
    let mut socket = open(&node, "/topics/t/ws").await;
    socket.send(Message::binary(vec![1, 2])).await.unwrap();
    assert_eq!(
        next(&mut socket).await["error"]["code"],
        "unsupported_media_type"
    );
    send(&mut socket, json!({"message": "a"})).await;
    assert_eq!(receipt(&mut socket).await["offset"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_ignores_pings_is_disconnected() {
    let node = node_with(|it| it.options.heartbeat = Duration::from_millis(20)).await;
    node.publish("t", "m").await;
    // Send only the handshake, and never respond to pings.
    let request = format!(
        "GET /topics/t/ws HTTP/1.1\r\nhost: {}\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
         sec-websocket-version: 13\r\nsec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
        node.address
    );
    let response = node.raw(request.as_bytes()).await;
    assert_status(&response, 101);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_stays_connected_when_idle_after_heavy_traffic() {
    let node = node_with(|it| it.options.heartbeat = HEARTBEAT).await;
    node.publish("t", "m").await;
    let mut socket = open(&node, "/topics/t/ws").await;
    let publish = async {
        for _ in 0..12 {
            node.publish("t", "busy").await;
            tokio::time::sleep(HEARTBEAT / 3).await;
        }
        tokio::time::sleep(2 * HEARTBEAT).await;
        node.publish("t", "last").await;
    };
    let listen = async { while next(&mut socket).await["record"]["message"] != "last" {} };
    tokio::join!(publish, listen);
}

/// Neither client can answer a ping: one has unread records before it, the other is in the middle of a frame.
#[tokio::test(start_paused = true)]
async fn slow_readers_and_slow_writers_stay_connected() {
    let node = node_with(|it| it.options.heartbeat = HEARTBEAT).await;
    node.publish("t", &"x".repeat(100_000)).await;
    let mut reader = open(&node, "/topics/t/ws?from=earliest").await;
    let mut writer = open(&node, "/topics/t/ws?from=none").await;
    for byte in b"\x81\x8f\0\0\0\0{\"message\":\"m\"}" {
        writer.get_mut().write_all(&[*byte]).await.unwrap();
        tokio::time::sleep(HEARTBEAT / 3).await;
    }
    assert_eq!(receipt(&mut writer).await["offset"], 1);
    for offset in 0..2 {
        assert_eq!(next(&mut reader).await["record"]["offset"], offset);
    }
}

/// Backpressure must stop a client that ignores its receipts before it fills the node's memory.
#[tokio::test(start_paused = true)]
async fn unacknowledged_bytes_are_bounded() {
    const MESSAGES: usize = 20;
    let node = node().await;
    node.publish("t", "m").await;
    let (mut sink, mut stream) = open(&node, "/topics/t/ws").await.split();
    node.store.hold();
    let mut sender = tokio::spawn(async move {
        let message = json!({"message": "x".repeat(900_000)}).to_string();
        for _ in 0..MESSAGES {
            sink.send(Message::text(message.clone())).await.unwrap();
        }
        sink
    });
    let sent = tokio::time::timeout(Duration::from_millis(500), &mut sender).await;
    assert!(sent.is_err(), "the node applied no backpressure");
    assert!(node.broker.monitor().counters().bytes_in_flight < 8 << 20);

    node.store.release();
    let mut receipts = 0;
    while receipts < MESSAGES {
        let frame = tokio::time::timeout(TIMEOUT, stream.next()).await.unwrap();
        let text = frame.unwrap().unwrap().into_text().unwrap();
        receipts += usize::from(text.starts_with("{\"receipt\""));
    }
    drop(sender.await.unwrap());
}

/// WebSocket messages share the budget with request bodies.
#[tokio::test(start_paused = true)]
async fn a_frame_waits_for_memory_and_is_refused_after_the_timeout() {
    const FRAME: usize = 200_000;
    let node = node_with(|it| {
        it.limits.memory.requests = FRAME + FRAME / 2;
        it.limits.memory_timeout = Duration::from_millis(100);
    })
    .await;
    node.publish("t", "m").await;
    let message = json!({"message": "x".repeat(FRAME)});
    let mut first = open(&node, "/topics/t/ws").await;
    let mut second = open(&node, "/topics/t/ws").await;
    node.store.hold();
    send(&mut first, message.clone()).await;
    // Compare with the frame size, because the earlier small message may still be counted.
    until_counted(&node, |counters| counters.bytes_in_flight > FRAME as u64).await;
    send(&mut second, message.clone()).await;
    assert_eq!(next(&mut second).await["error"]["code"], "busy");
    node.store.release();
    assert_eq!(receipt(&mut first).await["offset"], 1);
    send(&mut second, message).await;
    assert_eq!(receipt(&mut second).await["offset"], 2);
}

async fn receipt(socket: &mut Socket) -> Value {
    loop {
        let mut frame = next(socket).await;
        assert_eq!(frame.get("error"), None, "{frame}");
        if let Some(receipt) = frame.get_mut("receipt") {
            return receipt.take();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_frame_is_answered() {
    let node = node().await;
    node.publish("t", "m").await;
    let mut socket = open(&node, "/topics/t/ws").await;
    socket.close(None).await.unwrap();
    assert!(next_frame(&mut socket).await.unwrap().is_close());
}

#[tokio::test(start_paused = true)]
async fn messages_sent_before_a_close_are_published() {
    const MESSAGES: u64 = 30;
    let node = node().await;
    let publish = async || {
        let mut socket = open(&node, "/topics/t/ws?from=none").await;
        for _ in 0..MESSAGES {
            send(&mut socket, json!({"message": "m"})).await;
        }
        socket
    };
    // A clean close delivers all receipts.
    let mut socket = publish().await;
    socket.close(None).await.unwrap();
    let mut receipts = 0;
    while let Some(Ok(frame)) = socket.next().await {
        receipts += u64::from(frame.is_text());
    }
    assert_eq!(receipts, MESSAGES);
    // Messages are also published if the client disconnects without a close frame.
    let mut gone = publish().await;
    gone.get_mut().shutdown().await.unwrap();
    until_counted(&node, |counters| counters.published.records == 2 * MESSAGES).await;
}

async fn close_frame(socket: &mut Socket) -> (u16, String) {
    loop {
        if let Message::Close(Some(frame)) = next_frame(socket).await.unwrap() {
            return (frame.code.into(), frame.reason.to_string());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_sends_a_close_frame() {
    let mut node = node().await;
    node.publish("t", "m").await;
    let mut socket = open(&node, "/topics/t/ws").await;
    let ((code, _), ()) = tokio::join!(close_frame(&mut socket), node.stop());
    assert_eq!(code, 1001);
}

#[tokio::test(start_paused = true)]
async fn close_frames_carry_the_code_and_reason() {
    const MAX: usize = 100_000;
    let node = node_with(|it| it.limits.body_bytes_max = MAX).await;
    node.publish("t", "m").await;
    let text = |bytes: &[u8]| Frame::message(bytes.to_vec(), OpCode::Data(Data::Text), true);
    let close = |bytes: &[u8]| {
        let mut frame = Frame::ping(bytes.to_vec());
        frame.header_mut().opcode = OpCode::Control(Control::Close);
        frame
    };
    let continuation = Frame::message(Vec::new(), OpCode::Data(Data::Continue), true);
    let cases = [
        (close(&1005_u16.to_be_bytes()), 1002, "close code"),
        (close(b"\x03"), 1002, "two bytes"),
        (close(b"\x03\xe8\xff"), 1007, "UTF-8"),
        (close(&4000_u16.to_be_bytes()), 4000, ""),
        (text(&vec![b' '; 10 * MAX]), 1009, "at most 100000 bytes"),
        (text(b"\xff"), 1007, "UTF-8"),
        (continuation, 1002, ""),
    ];
    for (frame, code, why) in cases {
        let mut socket = open(&node, "/topics/t/ws").await;
        socket.send(Message::Frame(frame)).await.unwrap();
        let (received, reason) = close_frame(&mut socket).await;
        assert_eq!(received, code, "{reason}");
        assert!(reason.contains(why), "{reason}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_publish_only_client_receives_only_receipts() {
    let node = node().await;
    let mut socket = open(&node, "/topics/t/ws?from=none").await;
    for offset in 0..3 {
        send(&mut socket, json!({"message": "mine"})).await;
        assert_eq!(next(&mut socket).await["receipt"]["offset"], offset);
        node.publish("other", "theirs").await;
    }
}

/// Large records are sent as fragments, so they can be evicted while a client is slow.
#[tokio::test(start_paused = true)]
async fn slow_clients_share_little_memory_and_get_everything() {
    let node = node_with(|it| it.limits.memory.answers = 3 << 20).await;
    // Larger than the socket buffers, and larger still after JSON escaping.
    let large = "x\n\"é".repeat(170_000);
    for _ in 0..4 {
        node.publish_raw("t", large.clone()).await;
    }
    let mut slow = Vec::new();
    for _ in 0..6 {
        slow.push(open(&node, "/topics/t/ws?from=earliest").await);
    }
    node.until_metric(READ_AGAIN, |it| it >= 2).await;
    for mut socket in slow {
        for offset in 0..4 {
            let frame = next(&mut socket).await;
            assert_eq!(frame["record"]["offset"], offset);
            assert_eq!(frame["record"]["message"], large.as_str());
            assert!(frame["cursor"].is_string());
        }
    }
}
