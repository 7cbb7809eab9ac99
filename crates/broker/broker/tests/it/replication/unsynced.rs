//! Followers fetch a batch while the leader still syncs it, and so may have one that the leader then loses.

use broker::Reconfiguration;
use seglog::AppendError;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use super::*;

type Sending = JoinHandle<Result<Vec<Receipt>, PublishError>>;

/// Commits "a". Then sends "unsynced", and waits until every disk but the leader's has it.
async fn with_unsynced_batch() -> (Replicas, Sending) {
    let it = Replicas::new(3, Some(3), options()).await;
    let mut change = Reconfiguration::default();
    change.copies.in_sync_min = Some(Some(1));
    it.nodes[0].reconfigure(&it.name, change).await.unwrap();
    until_applied(&it.nodes).await;
    it.send(it.leader(), "a").await.unwrap();
    let leader = it.node(it.leader());
    leader.store.hold();
    let sending = leader.spawn_send(&it.name, 0, &["unsynced"]);
    let expected = |node: NodeId| if node == leader.id { 1 } else { 2 };
    eventually("the followers have it", || {
        let mut ids = it.nodes.iter().map(|node| node.id);
        ids.all(|id| it.stored(id).len() == expected(id))
    })
    .await;
    (it, sending)
}

/// Takes followers down that have the unsynced batch: one, or both. Returns them.
fn take_down(it: &Replicas, count: usize) -> Vec<NodeId> {
    let followers = it
        .nodes
        .iter()
        .map(|node| node.id)
        .filter(|id| *id != it.leader());
    let away = Vec::from_iter(followers.take(count));
    away.iter().for_each(|id| it.hub.set_down(*id, true));
    away
}

/// Publishes another record. Checks that all replicas agree, also those that were away with the lost batch.
async fn converges(it: &Replicas, away: &[NodeId], expected: &[&str]) {
    it.send_retrying(it.leader(), "b").await;
    away.iter().for_each(|id| it.hub.set_down(*id, false));
    it.until_converged().await;
    assert_eq!(it.read(away[0]).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_committed_only_once_the_leader_has_synced_it_too() {
    let (it, sending) = with_unsynced_batch().await;
    let epoch = it.state().leader_epoch;
    sleep(Duration::from_millis(500)).await;
    assert!(!sending.is_finished());
    for node in &it.nodes {
        assert_eq!(it.read(node.id).await, ["a"]);
    }
    it.node(it.leader()).store.release();
    let receipt = sending.await.unwrap().unwrap().remove(0);
    assert_eq!((receipt.copies, receipt.leader_epoch), (3, epoch));
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_write_fails_does_not_reuse_its_offsets_in_the_same_epoch() {
    // A follower that is up takes over, and commits the batch.
    for (count, expected) in [(1, &["a", "unsynced", "b"][..]), (2, &["a", "b"])] {
        let (it, sending) = with_unsynced_batch().await;
        let leader = it.node(it.leader());
        let away = take_down(&it, count);
        leader.store.fail_with(Some(AppendError::Full));
        leader.store.fail_with(None);
        leader.store.release();
        assert_code!(sending.await.unwrap(), "outcome_unknown");
        converges(&it, &away, expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_restarts_does_not_reuse_its_offsets_in_the_same_epoch() {
    for count in [1, 2] {
        let (mut it, sending) = with_unsynced_batch().await;
        let leader = it.leader();
        let away = take_down(&it, count);
        sending.abort();
        // The old process must not act on its failed write.
        it.hub.cut(leader, true);
        let place = usize::from(leader.0);
        let crashed = it.hub.crash(it.nodes.remove(place));
        crashed.store.fail_with(Some(AppendError::Full));
        crashed.store.fail_with(None);
        crashed.store.release();
        let epoch = it.state().leader_epoch;
        sleep(Duration::from_secs(1)).await;
        assert_eq!(it.state().leader_epoch, epoch);

        it.hub.cut(leader, false);
        it.nodes
            .insert(place, it.hub.restart(crashed, options()).await);
        converges(&it, &away, &["a", "b"]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_restarts_hands_over_the_records_that_only_it_has() {
    let mut it = Replicas::new(3, Some(3), options()).await;
    let leader = it.leader();
    let followers = Vec::from_iter(it.nodes.iter().filter(|node| node.id != leader));
    let stores = Vec::from_iter(followers.iter().map(|node| Arc::clone(&node.store)));
    stores.iter().for_each(|store| store.hold());
    // The followers fetch nothing more while they write the first record.
    for text in ["a", "b"] {
        let publish = publish_of(&it.name, &[text]);
        it.node(leader)
            .publish(publish, Acks::Leader)
            .await
            .unwrap();
        sleep(Duration::from_millis(10)).await;
    }
    let place = usize::from(leader.0);
    let crashed = it.hub.crash(it.nodes.remove(place));
    it.nodes
        .insert(place, it.hub.restart(crashed, options()).await);
    sleep(Duration::from_millis(200)).await;
    stores.iter().for_each(|store| store.release());
    eventually("another node leads", || it.leader() != leader).await;
    it.send_retrying(leader, "c").await;
    assert_eq!(it.read(leader).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_never_had_followers_keeps_its_epoch_across_a_restart() {
    let mut it = Replicas::new(1, Some(1), options()).await;
    let before = it.send(NodeId(0), "a").await.unwrap();
    let crashed = it.hub.crash(it.nodes.remove(0));
    it.nodes.push(it.hub.restart(crashed, options()).await);
    let after = it.send(NodeId(0), "b").await.unwrap();
    assert_eq!(after.leader_epoch, before.leader_epoch);
}
