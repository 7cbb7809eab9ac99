//! Races between threads. These tests run on the real clock, so they assert only outcomes.

use std::sync::Arc;

use broker::{NewTopic, ReadStart};
use model::Mode;

use crate::calls::Calls as _;
use crate::fixtures::{after, texts, topic};
use crate::memory::MemoryStore;
use crate::node::Node;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_is_readable_as_soon_as_it_is_acknowledged() {
    let node = Arc::new(Node::on_memory(&MemoryStore::new()).await);
    let clients = [("leader", Mode::Leader), ("gossip", Mode::Gossip)].map(|(name, mode)| {
        let node = Arc::clone(&node);
        let name = topic(name);
        tokio::spawn(async move {
            let new = NewTopic {
                mode,
                ..NewTopic::named(name.clone())
            };
            node.create(new).await;
            let mut start = ReadStart::Earliest;
            for text in (0..300).map(|number| number.to_string()) {
                node.send(&name, &[&text]).await;
                let polled = node.peek(&name, start).await.unwrap();
                assert_eq!(texts(&polled.records), [text], "{mode:?}");
                start = after(&polled);
            }
        })
    });
    for client in clients {
        client.await.unwrap();
    }
}
