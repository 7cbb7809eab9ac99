//! An edge node whose disk fills deletes what a hub has, and nothing else.

use model::NodeId;
use seglog::DiskSpace;
use tokio::time::sleep;

use super::{EDGE, SETTLE, Sites};
use crate::calls::Calls as _;

/// The node refuses messages below 100 MB.
const NEARLY_FULL: DiskSpace = DiskSpace {
    used_bytes: 650_000_000,
    free_bytes: 150_000_000,
};

#[tokio::test(start_paused = true)]
async fn a_nearly_full_edge_node_deletes_only_confirmed_messages() {
    let it = Sites::new().await;
    it.publish(EDGE, 5).await;
    it.until_read(NodeId(0), 5).await;
    sleep(SETTLE).await;
    it.set_away(EDGE, true);
    it.publish(EDGE, 3).await;
    assert_eq!(it.node(EDGE).read_all(&it.name).await.len(), 8);

    it.node(EDGE).store.set_space(NEARLY_FULL);
    it.node(NodeId(0)).store.set_space(NEARLY_FULL);
    it.until_read(EDGE, 3).await;
    it.set_away(EDGE, false);
    it.until_read(NodeId(0), 8).await;
    assert_eq!(it.node(EDGE).monitor().status().discarded_messages, 0);
}

#[tokio::test(start_paused = true)]
async fn a_hub_that_lags_keeps_its_messages_and_gets_the_deleted_ones_from_another_hub() {
    let it = Sites::new().await;
    let lagging = NodeId(0);
    let others = [NodeId(1), NodeId(2)];
    it.publish(EDGE, 5).await;
    it.until_read(lagging, 5).await;
    it.hub.cut(lagging, true);
    it.publish(EDGE, 2).await;
    it.until_read(others[0], 7).await;
    it.node(EDGE).store.set_space(NEARLY_FULL);
    it.until_read(EDGE, 0).await;

    others.iter().for_each(|hub| it.hub.cut(*hub, true));
    it.hub.cut(lagging, false);
    it.publish(EDGE, 1).await;
    sleep(3 * SETTLE).await;
    assert_eq!(it.node(lagging).read_all(&it.name).await.len(), 5);
    others.iter().for_each(|hub| it.hub.cut(*hub, false));
    it.until_read(lagging, 8).await;
}
