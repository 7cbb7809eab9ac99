//! Clusters that start from copies of their data directories.

use std::process::Command;

use super::*;
use crate::fixtures::node;

fn copy(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    assert!(
        Command::new("cp")
            .arg("-a")
            .args([from, to])
            .status()
            .unwrap()
            .success()
    );
}

/// Stops the nodes, saves or restores their directories, and starts them again.
pub(super) async fn while_stopped(nodes: &mut [Node], restores: bool) {
    for node in &mut *nodes {
        node.stop().await.unwrap();
    }
    for node in &mut *nodes {
        let saved = node.data.with_extension("saved");
        if restores {
            copy(&saved, &node.data);
        } else {
            copy(&node.data, &saved);
        }
    }
    nodes.iter_mut().for_each(|it| it.start().unwrap());
    for node in nodes {
        node.ready().await.unwrap();
    }
}

async fn publish_when_led(node: &Node, topic: &str, number: usize) -> u64 {
    let body = json!({"topic": topic, "message": format!("m{number}"), "id": number.to_string()});
    let mut offset = None;
    until("the topic has a leader", async || {
        offset = node
            .post("/publish", Some(body.clone()))
            .await
            .ok()
            .and_then(|it| it["offset"].as_u64());
        offset.is_some()
    })
    .await;
    offset.unwrap()
}

#[tokio::test]
async fn a_reader_misses_nothing_that_is_published_after_a_restore_of_all_nodes() {
    let mut cluster = Cluster::form(3).await;
    run(&cluster.servers(), "topic create orders --partitions 1").ok();
    publish(&cluster.nodes[0], "orders", 0..3).await;
    run(&cluster.servers(), "sub orders --group billing -n 3").ok();
    while_stopped(&mut cluster.nodes, false).await;
    assert_eq!(publish_when_led(&cluster.nodes[0], "orders", 3).await, 3);
    publish(&cluster.nodes[0], "orders", 4..10).await;
    let (_, cursor) = read(&cluster.nodes[0], "orders", "from=earliest").await;
    let dir = cluster.path("backup");
    summary(&cluster.nodes[0], "backup", &dir, "");

    while_stopped(&mut cluster.nodes, true).await;
    let backup = format!("backup {}", dir.display());
    run(&cluster.servers(), &backup).fails(9, "only the backup still has");
    assert!(publish_when_led(&cluster.nodes[0], "orders", 10).await > 10);
    publish(&cluster.nodes[0], "orders", 11..30).await;
    for node in &cluster.nodes {
        assert_eq!(
            messages(&read(node, "orders", &cursor).await.0),
            numbered(10..30)
        );
        assert_eq!(node.get("/admin/groups/billing").await.unwrap()["lag"], 20);
        assert_eq!(
            node.get("/admin/topics/orders").await.unwrap()["records"],
            23
        );
    }
    run(&cluster.servers(), &backup).fails(9, "only the backup still has");
    assert_eq!(
        summary(&cluster.nodes[0], "backup", &dir, "--full")["records"],
        23
    );
}

#[tokio::test]
async fn a_directory_that_moves_while_the_cluster_runs_keeps_dense_offsets() {
    let mut cluster = Cluster::form(3).await;
    run(&cluster.servers(), "topic create orders --partitions 1").ok();
    for id in 0..3 {
        let data = cluster.nodes[id].data.clone();
        let moved = cluster.path("moved");
        cluster.nodes[id].stop().await.unwrap();
        copy(&data, &moved);
        copy(&moved, &data);
        cluster.up().await.unwrap();
        assert_eq!(
            publish_when_led(&cluster.nodes[id], "orders", id).await,
            id as u64
        );
    }
}

#[tokio::test]
async fn a_site_that_missed_a_restore_stops_no_hub_and_rejoins_with_its_messages() {
    let mut hubs = Cluster::form(3).await;
    let mut sites = Vec::from_iter((3..6).map(|id| {
        let mut site = node(&hubs.path(&format!("site{id}")));
        site.join(id, &hubs.peers());
        site
    }));
    sites[1].options(["--edge"]);
    sites[2].options(["--edge"]);
    run(&hubs.servers(), "topic create sales --mode gossip").ok();
    for site in &mut sites {
        site.up().await.unwrap();
    }
    while_stopped(&mut hubs.nodes, false).await;
    until("the hubs have a controller", async || {
        hubs.nodes[0]
            .post("/admin/topics?name=lost", None)
            .await
            .is_ok()
            || hubs.nodes[0].get("/admin/topics/lost").await.is_ok()
    })
    .await;
    for (number, site) in sites.iter_mut().enumerate() {
        until("the site knows the topic", async || {
            site.get("/admin/topics/lost").await.is_ok()
        })
        .await;
        let body = json!({"topic": "sales", "message": format!("m{number}")});
        site.post("/publish", Some(body)).await.unwrap();
        site.kill();
    }
    while_stopped(&mut hubs.nodes, true).await;
    let status = hubs.nodes[0].status().await.unwrap();
    let rejoin = format!("node recover --rejoin {}", status.cluster.cluster.unwrap());
    let works_alone = async |site: &mut Node, number: usize| {
        site.start().unwrap();
        until("the site names the command", async || {
            site.get("/status")
                .await
                .is_ok_and(|it| it.to_string().contains(&rejoin))
        })
        .await;
        let body = json!({"topic": "sales", "message": format!("m{number}")});
        site.post("/publish", Some(body)).await.unwrap();
        site.stop().await.unwrap();
    };

    // Two sites take the hubs for outdated copies. After another restart they look newer, and the third site asks them.
    works_alone(&mut sites[2], 3).await;
    sites[0].start().unwrap();
    until("a hub names the site", async || {
        hubs.nodes
            .iter()
            .any(|it| it.printed().contains("node 3 was away"))
    })
    .await;
    sites[0].kill();
    for hub in &mut hubs.nodes {
        assert_eq!(hub.exit_status(), None, "{}", hub.printed());
        hub.stop().await.unwrap();
        hub.up().await.unwrap();
    }
    works_alone(&mut sites[1], 4).await;

    for site in &mut sites {
        let words = format!("{rejoin} --yes --data {}", site.data.display());
        run("unused", &words).ok();
        site.up().await.unwrap();
        assert!(site.get("/admin/topics/lost").await.is_err());
    }
    assert_eq!(
        messages(&records(&hubs.nodes[0], "sales", 5).await),
        numbered(0..5)
    );
}

#[tokio::test]
async fn an_edge_node_that_missed_a_recovery_serves_its_site_until_it_rejoins() {
    let mut hubs = Cluster::form(3).await;
    let mut site = node(&hubs.path("site"));
    site.join(3, &hubs.peers());
    site.options(["--edge"]);
    run(&hubs.servers(), "topic create sales --mode gossip").ok();
    site.up().await.unwrap();
    site.stop().await.unwrap();
    for hub in &mut hubs.nodes {
        hub.stop().await.unwrap();
    }
    let hub = &mut hubs.nodes[0];
    run(
        "unused",
        &format!("node recover --yes --data {}", hub.data.display()),
    )
    .ok();
    hub.up().await.unwrap();
    let rejoin = format!(
        "node recover --rejoin {}",
        hub.status().await.unwrap().cluster.cluster.unwrap()
    );

    site.start().unwrap();
    until("the site names the command", async || {
        site.get("/status")
            .await
            .is_ok_and(|it| it.to_string().contains(&rejoin))
    })
    .await;
    site.post("/publish", Some(json!({"topic": "sales", "message": "m0"})))
        .await
        .unwrap();
    site.stop().await.unwrap();
    run(
        "unused",
        &format!("{rejoin} --yes --data {}", site.data.display()),
    )
    .ok();
    site.up().await.unwrap();
    assert_eq!(messages(&records(hub, "sales", 1).await), numbered(0..1));
}
