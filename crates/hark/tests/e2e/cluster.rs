//! Clusters of real processes.

mod compaction;
mod controller;
mod corruption;
mod crashes;
mod csrf;
mod forming;
mod gossip;
mod identity;
mod no_majority;
mod partition;
mod progress;
mod provisional;
mod recover;
mod replication;
mod rolling;
mod sharded;
mod sites;
mod stalls;
mod switching;

use serde_json::Value;

use crate::fixtures::Node;

async fn create_topic(member: &Node, name: &str, partitions: u32) {
    let target = format!("/admin/topics?name={name}&partitions={partitions}");
    crate::until("a topic is made", async || {
        member.post(&target, None).await.is_ok() || has_topic(member, name).await
    })
    .await;
}

async fn create_unreplicated_topic(member: &Node, name: &str, partitions: u32) {
    let target = format!("/admin/topics?name={name}&partitions={partitions}&rf=1");
    member.post(&target, None).await.unwrap();
}

async fn has_topic(member: &Node, name: &str) -> bool {
    member.get(&format!("/admin/topics/{name}")).await.is_ok()
}

async fn leaders(member: &Node, topic: &str) -> Vec<usize> {
    let replicas = member.get(&format!("/replicas/{topic}")).await.unwrap();
    let leader = |partition: &Value| {
        let leader = partition["leader"].as_u64();
        usize::try_from(leader.unwrap()).unwrap()
    };
    let partitions = replicas["partitions"].as_array();
    partitions.unwrap().iter().map(leader).collect()
}
