//! Network partitions: five nodes in network namespaces, two of them isolated from the rest.

use std::time::Instant;

use serde_json::json;
use sorted::SortedSet;

use super::{create_topic, has_topic};
use crate::fixtures::{Cluster, Net, SHORT_FAILURE_TIMEOUT};
use crate::until;

pub(super) const NODES: u8 = 5;
pub(super) const MINORITY: [u8; 2] = [3, 4];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_majority_makes_progress_and_the_minority_catches_up() {
    let Some(net) = net() else { return };
    let mut cluster = cluster(&net).await;
    create_topic(cluster.node(0), "before", 10).await;
    one_link_is_cut(&net, &mut cluster).await;

    each_cut(|from, to| net.cut(from, to).unwrap());
    let cut = Instant::now();
    let majority: SortedSet<usize> = (0..3).collect();
    until("the majority has a controller of its own", async || {
        let agreed = cluster.agreed_among(&majority).await;
        majority.contains(&agreed.unwrap())
    })
    .await;
    eprintln!("the majority agrees {:?} after the cut", cut.elapsed());
    create_topic(cluster.node(0), "majority", 5).await;
    // Each request blocks until the client times out, so send them concurrently.
    let refused = MINORITY.map(|id| {
        let member = cluster.nodes.get(usize::from(id)).unwrap();
        member.post("/admin/topics?name=minority", None)
    });
    let refused = futures_util::future::join_all(refused).await;
    assert!(refused.iter().all(Result::is_err), "{refused:?}");
    for id in MINORITY {
        let topics = cluster.node(id.into()).get("/admin/topics").await.unwrap();
        assert!(!topics.to_string().contains("majority"), "{topics}");
    }

    each_cut(|from, to| net.heal(from, to).unwrap());
    let healed = Instant::now();
    cluster.agreed().await.unwrap();
    eprintln!("all agree {:?} after the cut is healed", healed.elapsed());
    for member in &cluster.nodes {
        until("it knows what was decided", async || {
            has_topic(member, "before").await && has_topic(member, "majority").await
        })
        .await;
        assert!(
            !has_topic(member, "minority").await,
            "the minority created a topic"
        );
    }
}

/// Cuts the link between the controller and one node. Both must keep working by relaying through other nodes.
async fn one_link_is_cut(net: &Net, cluster: &mut Cluster) {
    let controller = u8::try_from(cluster.agreed().await.unwrap()).unwrap();
    let other = (controller + 1) % NODES;
    let links = [(controller, other), (other, controller)];
    for (from, to) in links {
        net.cut(from, to).unwrap();
    }
    let cut = Instant::now();
    create_topic(cluster.node(other.into()), "around", 5).await;
    for id in [controller, other] {
        until("it takes messages for all partitions", async || {
            let member = cluster.nodes.get(usize::from(id)).unwrap();
            let mut all = true;
            for partition in 0..5 {
                let body = json!({"topic": "around", "partition": partition, "message": "x"});
                all &= member.post("/publish", Some(body)).await.is_ok();
            }
            all
        })
        .await;
    }
    until("the statistics show the relay", async || {
        let member = cluster.nodes.get(usize::from(other)).unwrap();
        let stats = member.get("/admin/stats").await.unwrap();
        stats["unavailable"].is_null() && stats.to_string().contains(r#""relayed":true"#)
    })
    .await;
    eprintln!("publishing resumed {:?} after a link is cut", cut.elapsed());
    for (from, to) in links {
        net.heal(from, to).unwrap();
    }
    cluster.agreed().await.unwrap();
}

pub(super) fn net() -> Option<Net> {
    test_support::has_programs(&["ip"]).then_some(())?;
    let skip = |why| test_support::skip(&format!("network namespaces: {why:#}"));
    Net::new(NODES).map_err(skip).ok()
}

pub(super) async fn cluster(net: &Net) -> Cluster {
    let cluster = Cluster::new(NODES.into()).with_failure_timeout(SHORT_FAILURE_TIMEOUT);
    cluster.in_network(net).started().await
}

pub(super) fn each_cut(change: impl Fn(u8, u8)) {
    for minor in MINORITY {
        for major in 0..NODES {
            if !MINORITY.contains(&major) {
                change(minor, major);
                change(major, minor);
            }
        }
    }
}
