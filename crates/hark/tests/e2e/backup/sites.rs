//! Edge nodes that outlive all hubs, and rejoin the cluster that is restored from a backup.

use std::fs;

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
        site.stop().await.unwrap();
        run(
            &hub.url(),
            &format!("{rejoin} --data {} --yes", site.data.display()),
        )
        .ok();
    }
    sites.iter_mut().for_each(|it| it.start().unwrap());
    for site in &mut *sites {
        site.ready().await.unwrap();
        until("the former data is gone", async || {
            let mut names = fs::read_dir(&site.data)
                .unwrap()
                .map(|it| it.unwrap().file_name());
            names.all(|it| !it.to_string_lossy().starts_with("former"))
        })
        .await;
    }
}

#[tokio::test]
async fn edge_nodes_upload_what_the_backup_lacks_once() {
    let mut hubs = Cluster::form(1).await;
    let (server, dir) = (hubs.nodes[0].url(), hubs.path("backup"));
    run(&server, "topic create sales --mode gossip").ok();
    run(
        &server,
        "topic create prices --mode gossip --cleanup compact",
    )
    .ok();
    let mut sites = Vec::from_iter((1..3).map(|id| {
        let mut site = node(&hubs.path(&format!("site{id}")));
        site.join(id, &hubs.peers());
        site.options(["--edge"]);
        site
    }));
    for site in &mut sites {
        site.up().await.unwrap();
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
