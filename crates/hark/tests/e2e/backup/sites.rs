//! Edge nodes that outlive all hubs, and rejoin the cluster that is restored from a backup or from copied directories.

use std::fs;

use super::copies::while_stopped;
use super::*;
use crate::fixtures::node;

async fn set(node: &Node, key: &str, value: &str) {
    let body = json!({"topic": "prices", "key": key, "message": value});
    node.post("/publish", Some(body)).await.unwrap();
}

async fn until_value(node: &Node, key: &str, expected: &str) {
    until("the key has its value", async || {
        let last = node.get(&format!("/topics/prices/last?key={key}")).await;
        last.is_ok_and(|it| it.to_string().contains(&format!("\"{expected}\"")))
    })
    .await;
}

async fn start_sites(hubs: &Cluster, ids: std::ops::Range<usize>) -> Vec<Node> {
    let mut sites = Vec::new();
    for id in ids {
        let mut site = node(&hubs.path(&format!("site{id}")));
        site.join(id, &hubs.peers());
        site.options(["--edge"]);
        site.up().await.unwrap();
        sites.push(site);
    }
    sites
}

async fn assert_numbered(node: &Node, topic: &str, count: usize) {
    let all = records(node, topic, count).await;
    assert_eq!(messages(&all), numbered(0..count), "{topic}");
}

/// Runs the command that the sites name, and waits until they have uploaded their former data.
async fn rejoin_all(sites: &mut [Node], hub: &Node) {
    let cluster = hub.status().await.unwrap().cluster.cluster.unwrap();
    let rejoin = format!("node recover --rejoin {cluster}");
    for site in &mut *sites {
        until("the site names the command", async || {
            site.status()
                .await
                .unwrap()
                .reason
                .is_some_and(|it| it.contains(&rejoin))
        })
        .await;
        assert_eq!(run(&site.url(), "status").output().0, 8);
        site.stop().await.unwrap();
        run(
            &hub.url(),
            &format!("{rejoin} --data {} --yes", site.data.display()),
        )
        .ok();
    }
    sites.iter_mut().for_each(|it| it.start().unwrap());
    for site in &mut *sites {
        if site.ready().await.is_err() {
            let (code, printed) = site.ends().await.unwrap();
            assert!(
                code == 1 && printed.contains("before this edge node joined"),
                "{printed}"
            );
            site.up().await.unwrap();
        }
        until("the former data is gone", async || {
            let mut names = fs::read_dir(&site.data)
                .unwrap()
                .map(|it| it.unwrap().file_name());
            names.all(|it| !it.to_string_lossy().starts_with("former") && it != "REJOINED")
        })
        .await;
    }
}

#[tokio::test]
async fn edge_nodes_upload_what_the_backup_lacks_once() {
    let mut hubs = Cluster::form(1).await;
    let server = hubs.nodes[0].url();
    let dir = hubs.path("backup");
    run(&server, "topic create sales --mode gossip").ok();
    run(
        &server,
        "topic create prices --mode gossip --cleanup compact",
    )
    .ok();
    let mut sites = start_sites(&hubs, 1..3).await;
    for site in &sites {
        run(&site.url(), "subscribe sales").ok();
    }
    publish(&sites[0], "sales", 0..3).await;
    records(&hubs.nodes[0], "sales", 3).await;
    set(&sites[0], "tea", "old").await;
    until_value(&hubs.nodes[0], "tea", "old").await;
    set(&hubs.nodes[0], "tea", "saved").await;
    summary(&hubs.nodes[0], "backup", &dir, "");
    publish(&hubs.nodes[0], "sales", 3..6).await;
    publish(&sites[1], "sales", 6..9).await;
    for site in &sites {
        records(site, "sales", 9).await;
    }
    hubs.nodes[0].kill();
    publish(&sites[0], "sales", 9..11).await;
    // Each site now has more of its own log than the other, which uploads that log too.
    publish(&sites[1], "sales", 11..12).await;
    set(&sites[0], "coffee", "offline").await;
    run(&sites[1].url(), "pub sales later --delay 1h").ok();

    fs::remove_dir_all(&hubs.nodes[0].data).unwrap();
    hubs.nodes[0].options(["--bootstrap"]);
    hubs.nodes[0].up().await.unwrap();
    summary(&hubs.nodes[0], "restore", &dir, "");
    sites[0].stop().await.unwrap();
    sites[0].up().await.unwrap();
    publish(&sites[0], "sales", 12..13).await;
    rejoin_all(&mut sites, &hubs.nodes[0]).await;
    assert_eq!(
        messages(&records(&hubs.nodes[0], "sales", 13).await),
        numbered(0..13)
    );
    until_value(&hubs.nodes[0], "coffee", "offline").await;
    until_value(&hubs.nodes[0], "tea", "saved").await;
    assert!(
        hubs.nodes[0]
            .get("/topics/sales/scheduled")
            .await
            .unwrap()
            .to_string()
            .contains("later")
    );

    // The subscription has survived, and brings the restored records too.
    let status = sites[1].status().await.unwrap();
    assert!(status.subscriptions.iter().any(|it| it == "sales") && status.recent_reads.is_empty());
}

#[tokio::test]
async fn copies_of_a_log_that_start_at_different_offsets_are_uploaded_once() {
    let mut hubs = Cluster::form(1).await;
    let server = hubs.nodes[0].url();
    let dir = hubs.path("backup");
    run(&server, "topic create sales --mode gossip").ok();
    let mut sites = start_sites(&hubs, 1..4).await;
    let hub = &mut hubs.nodes[0];
    publish(hub, "sales", 0..2).await;
    summary(hub, "backup", &dir, "");
    // The sites get the offsets 0 to 6, 4 to 8, and 7 to 12.
    for (site, (start, new)) in sites.iter_mut().zip([(0, 2..6), (4, 6..8), (7, 8..12)]) {
        publish(hub, "sales", new.clone()).await;
        let trim = json!({"partition": 0, "before": start});
        hub.post("/admin/topics/sales/delete-records", Some(trim))
            .await
            .unwrap();
        records(site, "sales", new.end - start).await;
        site.stop().await.unwrap();
    }

    hub.kill();
    fs::remove_dir_all(&hub.data).unwrap();
    hub.options(["--bootstrap"]);
    hub.up().await.unwrap();
    summary(hub, "restore", &dir, "");
    for at in [1, 0, 2] {
        sites[at].up().await.unwrap();
        rejoin_all(&mut sites[at..=at], hub).await;
    }
    assert_numbered(hub, "sales", 12).await;
}

#[tokio::test]
async fn edge_nodes_upload_what_copied_directories_lack_once() {
    let mut hubs = Cluster::form(1).await;
    let server = hubs.nodes[0].url();
    for options in ["sales", "quiet", "prices --cleanup compact"] {
        run(&server, &format!("topic create {options} --mode gossip")).ok();
    }
    let mut sites = start_sites(&hubs, 1..3).await;
    publish(&hubs.nodes[0], "sales", 0..2).await;
    set(&hubs.nodes[0], "tea", "copied").await;
    while_stopped(&mut hubs.nodes, false).await;

    let hub = &hubs.nodes[0];
    run(&server, "topic create late --mode gossip").ok();
    publish(hub, "sales", 2..4).await;
    publish(hub, "quiet", 0..2).await;
    publish(hub, "late", 0..2).await;
    set(hub, "tea", "lost").await;
    set(hub, "coffee", "lost").await;
    publish(&sites[1], "sales", 4..6).await;
    until("the site knows the topic", async || {
        sites[0].get("/admin/topics/late").await.is_ok()
    })
    .await;
    publish(&sites[0], "late", 2..4).await;
    for site in &sites {
        run(&site.url(), "subscribe sales").ok();
        for (topic, count) in [("sales", 6), ("quiet", 2), ("late", 4)] {
            records(site, topic, count).await;
        }
        until_value(site, "coffee", "lost").await;
    }

    while_stopped(&mut hubs.nodes, true).await;
    let hub = &hubs.nodes[0];
    // The hub's log of this topic jumps over the lost records, while that of `quiet` just ends before them.
    publish(hub, "sales", 6..8).await;
    set(hub, "coffee", "newer").await;
    publish(&sites[0], "sales", 8..9).await;
    rejoin_all(&mut sites, hub).await;
    for node in [hub].into_iter().chain(&sites) {
        for (topic, count) in [("sales", 9), ("quiet", 2), ("late", 4)] {
            assert_numbered(node, topic, count).await;
        }
        until_value(node, "tea", "lost").await;
        until_value(node, "coffee", "newer").await;
    }
}

#[tokio::test]
async fn an_edge_node_uploads_the_messages_of_hubs_that_a_recovery_has_lost() {
    let mut hubs = Cluster::form(3).await;
    run(&hubs.servers(), "topic create sales --mode gossip").ok();
    let mut sites = start_sites(&hubs, 3..4).await;
    publish(&hubs.nodes[1], "sales", 0..2).await;
    records(&hubs.nodes[0], "sales", 2).await;
    records(&sites[0], "sales", 2).await;
    hubs.nodes[0].kill();
    publish(&hubs.nodes[1], "sales", 2..4).await;
    records(&sites[0], "sales", 4).await;
    hubs.nodes[1..].iter_mut().for_each(|it| it.kill());

    let hub = &mut hubs.nodes[0];
    let recover = format!("node recover --yes --data {}", hub.data.display());
    run("unused", &recover).ok();
    hub.up().await.unwrap();
    for id in 1..3 {
        let remove = format!("node remove {id} --lose-partitions --yes");
        run(&hub.url(), &remove).ok();
    }
    rejoin_all(&mut sites, hub).await;
    assert_numbered(hub, "sales", 4).await;
    assert_numbered(&sites[0], "sales", 4).await;
}

#[tokio::test]
async fn edge_nodes_that_are_newer_than_the_copied_directories_upload_once() {
    let mut hubs = Cluster::form(1).await;
    run(&hubs.nodes[0].url(), "topic create sales --mode gossip").ok();
    while_stopped(&mut hubs.nodes, false).await;
    let mut sites = start_sites(&hubs, 1..3).await;
    publish(&sites[0], "sales", 0..2).await;
    publish(&sites[1], "sales", 2..5).await;
    for site in &sites {
        records(site, "sales", 5).await;
    }

    while_stopped(&mut hubs.nodes, true).await;
    // The sites return in the other order, and so get each other's slots.
    for at in [1, 0] {
        rejoin_all(&mut sites[at..=at], &hubs.nodes[0]).await;
        publish(&sites[at], "sales", 5 + at..6 + at).await;
    }
    for node in hubs.nodes.iter().chain(&sites) {
        assert_numbered(node, "sales", 7).await;
    }
}

#[tokio::test]
async fn lost_messages_are_uploaded_once_although_their_topic_has_changed_its_mode() {
    let mut hubs = Cluster::form(1).await;
    let server = hubs.nodes[0].url();
    let topics = ["before", "between"];
    for topic in topics {
        run(&server, &format!("topic create {topic} --mode gossip")).ok();
    }
    let mut sites = start_sites(&hubs, 1..3).await;
    while_stopped(&mut hubs.nodes, false).await;
    for topic in topics {
        publish(&hubs.nodes[0], topic, 0..3).await;
        publish(&sites[0], topic, 3..5).await;
        for site in &sites {
            records(site, topic, 5).await;
        }
    }

    while_stopped(&mut hubs.nodes, true).await;
    for (at, topic) in topics.into_iter().enumerate() {
        for mode in ["leader", "gossip"] {
            run(&server, &format!("topic mode {topic} {mode}")).ok();
        }
        rejoin_all(&mut sites[at..=at], &hubs.nodes[0]).await;
    }
    for node in hubs.nodes.iter().chain(&sites) {
        for topic in topics {
            assert_numbered(node, topic, 5).await;
        }
    }
}

#[tokio::test]
async fn a_confined_edge_node_rejoins_confined() {
    let mut hubs = Cluster::form(1).await;
    let server = hubs.nodes[0].url();
    let dir = hubs.path("backup");
    let mut sites = start_sites(&hubs, 1..2).await;
    run(&server, "node confine 1 sales --users till").ok();
    summary(&hubs.nodes[0], "backup", &dir, "");
    hubs.nodes[0].kill();

    fs::remove_dir_all(&hubs.nodes[0].data).unwrap();
    hubs.nodes[0].options(["--bootstrap"]);
    hubs.nodes[0].up().await.unwrap();
    let (code, _, noted) = run(&server, &format!("restore {}", dir.display())).output();
    assert!(code == 0 && noted.contains("were confined: 1."), "{noted}");
    assert!(run(&server, "node list").ok().contains("awaited"));
    rejoin_all(&mut sites, &hubs.nodes[0]).await;
    let nodes = sites[0].get("/admin/nodes").await.unwrap();
    let expected = json!([{"node": 1, "topics": ["sales"], "users": ["till"]}]);
    assert_eq!(nodes["confinements"], expected);
    let (code, _, warned) = run(&sites[0].url(), "pub prices low").output();
    assert!(code != 0 && warned.contains("confined"), "{warned}");
}
