//! A leader that is replaced while its last write is still on its way to the disk.

use broker::{Acks, Publish};

use super::Copies;
use crate::node::{eventually, options, record};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_write_that_comes_late_is_given_up() {
    let copies = Copies::new(3, Some(3), options()).await;
    let first = copies.leader();
    let other = copies.another_than(first);
    copies.say(first, "a").await.unwrap();
    copies.hub.cut(first, true);
    let node = &copies.nodes[usize::from(first.0)];
    node.store.hold();
    let lost = Publish::new(&copies.name, vec![record("lost")]);
    let broker = node.broker.clone();
    let alone = tokio::spawn(async move { broker.publish(lost, Acks::Usual).await });
    eventually("it waits for the disk", || node.store.queued() == 1).await;

    copies.fence(first, true);
    copies.say_surely(other, "b").await;
    copies.lose(first, false);
    // The old leader is a follower by now. Its log has room for none of these yet.
    for text in ["c", "d", "e"] {
        copies.say_surely(other, text).await;
    }
    node.store.release();
    copies.all_have_the_same().await;
    assert_eq!(copies.read(first).await, ["a", "b", "c", "d", "e"]);
    let refused = alone.await.unwrap().unwrap_err();
    assert_eq!(refused.code().as_str(), "outcome_unknown");
}
