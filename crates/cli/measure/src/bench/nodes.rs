//! Runs benchmark nodes as child processes.

use std::path::Path;

use harness::{Cluster, Node, Program, free_addresses};
use terminal::exit::{Failure, Outcome};
use traffic::bench::connection::{Connection, request};

/// Configures a cluster without starting it.
pub(super) fn cluster(dir: &Path, count: u16) -> Outcome<Cluster> {
    let addresses = free_addresses(2 * usize::from(count))?;
    let mut cluster = Cluster { nodes: Vec::new() };
    for (id, [http, peer]) in addresses.as_chunks().0.iter().enumerate() {
        let data = dir.join(id.to_string());
        let mut node = Node::new(Program::current()?, &data, *http, *peer)?;
        node.options(["--log-level", "warn"]);
        cluster.nodes.push(node);
    }
    cluster.introduce();
    Ok(cluster)
}

pub(super) async fn single(dir: &Path) -> Outcome<Node> {
    let mut node = cluster(dir, 1)?.nodes.remove(0);
    node.up().await?;
    Ok(node)
}

/// Creates a topic, with no timeout.
pub(super) async fn create_topic(node: &Node, name: &str, partitions: u32) -> Outcome {
    let target = format!("/admin/topics?name={name}&partitions={partitions}");
    let create = request("POST", &target, "application/json", b"");
    let mut connection = Connection::open(node.http).await?;
    connection.exchange(&create).await.map(drop)
}

pub(super) fn resident_bytes(node: &Node) -> Outcome<u64> {
    let memory = system::os::NATIVE.process_memory(node.process()?.0.id());
    let memory = memory.ok_or_else(|| Failure::failed("cannot read the node's memory use"))?;
    Ok(memory.resident)
}
