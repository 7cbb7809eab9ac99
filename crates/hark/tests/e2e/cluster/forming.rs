//! Cluster formation by peers file, by discovery service, and with certificates.

use std::fs;
use std::time::Duration;

use serde_json::{Map, Value, json};
use sorted::SortedMap;

use super::create_topic;
use crate::fixtures::{Cluster, Process, command, free_port};
use crate::until;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_forms_from_a_peers_file() {
    let mut cluster = Cluster::new(3);
    let file = cluster.path("peers.json");
    let names = ["A", "B", "C"];
    let places = cluster.nodes.iter().zip(names).map(|(member, name)| {
        let place = json!([member.peer.ip().to_string(), member.peer.port()]);
        (name.to_owned(), place)
    });
    let places: Map<String, Value> = places.collect();
    fs::write(&file, Value::from(places).to_string()).unwrap();
    for (member, name) in cluster.nodes.iter_mut().zip(names) {
        member.options(["--id", name, "--peers-file", file.to_str().unwrap()]);
    }
    cluster.up().await.unwrap();
    for (id, member) in cluster.nodes.iter().enumerate() {
        assert_eq!(
            member.get("/status").await.unwrap()["id"],
            id,
            "by its place"
        );
    }
}

/// The cluster keeps working while the service is down, even if a node restarts. The service keeps its list across a
/// restart.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_forms_through_a_discovery_service_and_survives_its_outage() {
    let mut cluster = Cluster::new(3);
    let address = format!("127.0.0.1:{}", free_port().unwrap());
    let discovery = discovery(&cluster, &address);
    let url = format!("http://{address}");
    until("the service answers", async || known(&url).await.is_some()).await;
    for member in &mut cluster.nodes {
        member.options(["--discovery", &url]);
        member.start().unwrap();
    }
    for member in &mut cluster.nodes {
        member.ready().await.unwrap();
    }
    let mut by_id = SortedMap::new();
    for member in cluster.nodes.drain(..) {
        by_id.insert(member.status().await.unwrap().cluster.id, member);
    }
    cluster.nodes.extend(by_id.into_values());
    cluster.agreed().await.unwrap();
    until("all are registered with their ids", async || {
        known(&url).await == Some(3)
    })
    .await;

    drop(discovery);
    create_topic(cluster.node(0), "without", 3).await;
    cluster.node(1).stop().await.unwrap();
    cluster.node(1).up().await.unwrap();
    cluster.agreed().await.unwrap();

    let _discovery = self::discovery(&cluster, &address);
    until("the service knows what it knew", async || {
        known(&url).await == Some(3)
    })
    .await;
}

/// A node without the certificates and the key from `hark init` cannot join.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_nodes_with_their_own_certificate_can_join() {
    let mut cluster = Cluster::new(3).with_certificates().started().await;
    let peers = cluster.peers();
    create_topic(cluster.node(0), "sealed", 3).await;

    let mut without = crate::fixtures::node(&cluster.path("without"));
    without.options(["--id", "3", "--peers", &peers]);
    without.start().unwrap();
    // A node cannot register under an id that its certificate does not name.
    let mut false_one = crate::fixtures::node(&cluster.path("false"));
    let another = cluster.path("secrets/node-3");
    false_one.options(["--id", "5", "--peers", &peers]);
    false_one.options(["--cluster-dir", another.to_str().unwrap()]);
    let (code, printed) = false_one.refused().await.unwrap();
    assert!([5, 78].contains(&code), "{code}: {printed}");
    assert!(printed.contains("certificate"), "{printed}");

    until("the one without says that it waits", async || {
        without.printed().contains("waiting for")
    })
    .await;
    let status = cluster.any().unwrap().get("/status").await.unwrap();
    assert_eq!(
        status["nodes"].as_array().map(Vec::len),
        Some(3),
        "{status}"
    );
}

fn discovery(cluster: &Cluster, address: &str) -> Process {
    let mut discovery = command();
    discovery
        .args(["discovery", "--listen", address, "--file"])
        .arg(cluster.path("brokers.json"));
    Process::start(&mut discovery, Some(&cluster.path("discovery.out"))).unwrap()
}

async fn known(url: &str) -> Option<usize> {
    let client = hark_client::plain_http().timeout(Duration::from_secs(3));
    let answer = client.build().unwrap().get(format!("{url}/brokers")).send();
    let map: Value = answer.await.ok()?.json().await.ok()?;
    let brokers = map["brokers"].as_array()?;
    Some(brokers.iter().filter(|it| it["id"].is_u64()).count())
}
