use std::pin::pin;

use futures_util::future::poll_immediate;
use tokio::io::{AsyncReadExt, DuplexStream};

use super::*;

const MIB: usize = 1 << 20;

fn answer(bytes: usize) -> Frame {
    Frame::Answer {
        call: 1,
        body: Bytes::from(vec![0; bytes]),
    }
}

#[test]
fn the_queue_of_a_peer_that_does_not_read_is_bounded() {
    let (outbox, receiver) = Outbox::new();
    let mut taken = 0;
    while outbox.offer(answer(10 * MIB), FrameOrder::Free) {
        taken += 1;
    }
    assert_eq!(taken, 13, "until more than 128 MiB are queued");
    assert!(outbox.is_congested());
    assert!(
        outbox.offer(answer(SMALL_BYTES_MAX - 100), FrameOrder::Free),
        "a small one always"
    );
    drop(receiver);
}

#[test]
fn a_queued_frame_counts_its_memory_overhead() {
    let (outbox, _lines) = Outbox::new();
    let mut count = 0;
    while !outbox.is_congested() {
        outbox.push(answer(0));
        count += 1;
    }
    assert!(count * size_of::<Item>() <= limits::PEER_ANSWER_BYTES_QUEUED_MAX);
}

/// Starts a writer whose peer reads only when the test does.
fn connect() -> (Outbox, WriterHandle, DuplexStream) {
    let (outbox, receiver) = Outbox::new();
    let (near, far) = tokio::io::duplex(64 * 1024);
    let writer = receiver.spawn(
        near,
        ConnectionActivity::new(Arc::default()),
        Duration::from_secs(10),
    );
    (outbox, writer, far)
}

#[tokio::test(start_paused = true)]
async fn only_a_small_response_passes_large_frames() {
    let (outbox, _writer, mut far) = connect();
    let frames = [
        (MIB, FrameOrder::Free),
        (2 * MIB, FrameOrder::Free),
        (10, FrameOrder::Kept),
        (3 * MIB, FrameOrder::Free),
        (20, FrameOrder::Free),
    ];
    let frame = |call: usize| Frame::Answer {
        call: call as u64,
        body: Bytes::from(vec![0; frames[call].0]),
    };
    for (call, (_, order)) in frames.iter().enumerate() {
        assert!(outbox.offer(frame(call), *order));
        // The first frame is being written when the others arrive.
        tokio::task::yield_now().await;
    }
    for call in [0, 4, 1, 2, 3] {
        let (header, body) = frame(call).into_parts();
        let mut sent = vec![0; header.len() + body.len()];
        far.read_exact(&mut sent).await.unwrap();
        assert!(sent.starts_with(&header), "call {call}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_never_runs_empty_counts_only_the_frames_in_it() {
    let (outbox, _writer, mut far) = connect();
    let mut sent = vec![0; answer(MIB).wire_bytes()];
    (0..3).for_each(|_| outbox.push(answer(MIB)));
    for _ in 0..2 * limits::PEER_ANSWER_BYTES_QUEUED_MAX / MIB {
        far.read_exact(&mut sent).await.unwrap();
        outbox.push(answer(MIB));
        assert!(!outbox.is_congested());
    }
}

/// A body whose drop is visible in the token's reference count.
struct Owned {
    bytes: Vec<u8>,
    _token: Arc<()>,
}

impl AsRef<[u8]> for Owned {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[tokio::test]
async fn a_response_is_dropped_once_written_or_when_the_writer_stops() {
    for is_read in [true, false] {
        let (outbox, mut writer, mut far) = connect();
        let token = Arc::new(());
        for bytes in [10, MIB, 3 * MIB] {
            let body = Bytes::from_owner(Owned {
                bytes: vec![0; bytes],
                _token: Arc::clone(&token),
            });
            assert!(outbox.offer(Frame::Answer { call: 1, body }, FrameOrder::Free));
        }
        assert!(poll_immediate(pin!(writer.ended())).await.is_none());
        if is_read {
            let mut bytes = vec![0; 4 * MIB + 10 + 3 * 14];
            far.read_exact(&mut bytes).await.unwrap();
            drop(outbox);
            assert_eq!(writer.ended().await, "closed");
        } else {
            drop(writer);
        }
        timeout(Duration::from_secs(10), async {
            while Arc::strong_count(&token) > 1 {
                tokio::task::yield_now().await;
            }
        })
        .await
        .unwrap();
    }
}
