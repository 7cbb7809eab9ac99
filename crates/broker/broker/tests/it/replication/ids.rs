//! Message ids across failovers.

use broker::{PublishError, Receipt};
use model::NodeId;
use test_broker::{eventually, options, until};

use super::Replicas;
use crate::ids::{place, send, with_id};

impl Replicas {
    /// Publishes until the outcome is final, as a client with an id may.
    async fn send_id(
        &self,
        through: NodeId,
        id: &str,
        text: &str,
    ) -> Result<Receipt, PublishError> {
        let publish =
            async || send(&self.node(through).broker, &self.name, with_id(id, text)).await;
        until(publish, |it| {
            !it.as_ref().is_err_and(|it| it.code().is_transient())
        })
        .await
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_deduplicates_ids_that_it_replicated_while_catching_up() {
    let cluster = Replicas::new(2, Some(2), options()).await;
    let old = cluster.leader();
    let next = cluster.other_than(cluster.leader());
    assert_eq!(place(cluster.send_id(next, "live", "0").await).0, 0);
    cluster.hub.set_down(next, true);
    assert_eq!(place(cluster.send_id(old, "missed", "1").await).0, 1);
    cluster.hub.set_down(next, false);
    cluster.until_converged().await;

    cluster.hub.set_down(old, true);
    assert_eq!(place(cluster.send_id(next, "live", "0").await), (0, true));
    assert_eq!(place(cluster.send_id(next, "missed", "1").await), (1, true));
    let other = cluster.send_id(next, "live", "other").await;
    assert_eq!(other, Err(PublishError::IdReused));
    assert_eq!(cluster.read(next).await, ["0", "1"]);
}

#[tokio::test(start_paused = true)]
async fn truncating_a_record_frees_its_id() {
    let cluster = Replicas::new(2, Some(2), options()).await;
    let old = cluster.leader();
    let next = cluster.other_than(cluster.leader());
    place(cluster.send_id(old, "kept", "0").await);
    cluster.until_converged().await;
    cluster.hub.cut(old, true);
    tokio::select! {
        biased;
        outcome = cluster.send_id(old, "lost", "never committed") => panic!("{outcome:?}"),
        () = eventually("the old leader has written it", || cluster.stored(old).len() == 2) => {}
    }
    cluster.hub.fence(old, true);
    assert_eq!(place(cluster.send_id(next, "instead", "1").await).0, 1);
    cluster.hub.set_down(old, false);
    cluster.until_converged().await;

    cluster.hub.set_down(next, true);
    assert_eq!(place(cluster.send_id(old, "lost", "2").await).0, 2);
    assert_eq!(place(cluster.send_id(old, "instead", "1").await), (1, true));
    assert_eq!(cluster.read(old).await, ["0", "1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn a_forwarding_node_retries_a_record_whose_response_was_lost() {
    let cluster = Replicas::new(2, Some(2), options()).await;
    let through = cluster.other_than(cluster.leader());
    cluster.hub.reroute_answers(cluster.leader(), 1);
    let sent = send(
        &cluster.node(through).broker,
        &cluster.name,
        with_id("a", "once"),
    );
    assert_eq!(place(sent.await).0, 0);
    assert_eq!(cluster.read(through).await, ["once"]);
}
