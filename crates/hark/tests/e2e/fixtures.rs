//! Fixtures on top of [`harness`]: temporary directories, reserved ports, resource limits, a network that can be
//! partitioned, and subscribers.

mod cluster;
mod memory;
mod net;
mod publisher;
mod run;
mod subscriber;
mod text;

pub(crate) use cluster::{Cluster, SHORT_FAILURE_TIMEOUT, command, node, single, single_limited};
pub(crate) use harness::{Node, Process, Signal};
pub(crate) use memory::MemoryGroup;
pub(crate) use net::Net;
pub(crate) use publisher::Publisher;
pub(crate) use run::{Run, run};
pub(crate) use subscriber::Subscriber;
pub(crate) use test_support::free_port;
pub(crate) use text::{Line, source_lines};

pub(crate) fn http() -> reqwest::Client {
    hark_client::plain_http().build().unwrap()
}

/// Returns the sum of the end offsets of a topic's partitions. One of them is unknown while its leader changes.
pub(crate) async fn published(node: &Node, topic: &str) -> usize {
    let mut sum: Option<u64> = None;
    crate::until("all end offsets are known", async || {
        let topic = node.get(&format!("/admin/topics/{topic}")).await.unwrap();
        let partitions = topic["partitions"].as_array().unwrap().iter();
        sum = partitions.map(|it| it["end"].as_u64()).sum();
        sum.is_some()
    })
    .await;
    sum.unwrap().try_into().unwrap()
}

/// Returns the full name of the calling test, after which the test harness names its thread.
pub(crate) fn test_name() -> String {
    std::thread::current().name().unwrap().to_owned()
}
