//! Filters and pages of the lists of topics and groups.

use serde_json::{Value, json};

use crate::node::{Node, cursor, node};

/// Returns the names on a page, its `total` and its `next`.
async fn page(node: &Node, path: &str) -> Value {
    let response = node.get_ok(path).await;
    let entries = response.get("topics").or_else(|| response.get("groups"));
    let entries = entries.unwrap().as_array().unwrap().iter();
    let names = Vec::from_iter(entries.map(|it| it.get("name").unwrap_or(it)));
    json!([names, response["total"], response["next"]])
}

#[tokio::test(start_paused = true)]
async fn topics_are_filtered_and_paged() {
    let node = node().await;
    for (name, mode) in [("Ab", "leader"), ("ab", "gossip"), ("c", "leader")] {
        node.create(json!({"name": name, "mode": mode})).await;
    }
    let cases = [
        ("", json!([["Ab", "ab", "c"], null, null])),
        ("?max=2", json!([["Ab", "ab"], 3, "ab"])),
        ("?max=2&after=Ab", json!([["ab", "c"], 3, null])),
        ("?after=b", json!([["c"], 3, null])),
        ("?contains=aB", json!([["Ab", "ab"], 2, null])),
        ("?contains=%C3%A4", json!([[], 0, null])),
    ];
    for route in ["/admin/topics", "/topics", "/topic-names"] {
        for (query, expected) in &cases {
            let path = format!("{route}{query}");
            assert_eq!(page(&node, &path).await, *expected, "{path}");
        }
    }
    let gossip = page(&node, "/topics?mode=gossip").await;
    assert_eq!(gossip, json!([["ab"], 1, null]));
    let degraded = page(&node, "/topics?degraded=true").await;
    assert_eq!(degraded, json!([[], 0, null]));
    assert_eq!(node.get_ok("/topics").await["topics"][0]["health"], "ok");
    assert_eq!(node.get_ok("/admin/topics/ab").await["health"], "ok");
}

#[tokio::test(start_paused = true)]
async fn groups_are_paged_and_small_pages_include_a_diagnosis() {
    let node = node().await;
    node.create(json!({"name": "t", "partitions": 1})).await;
    for group in ["behind", "current"] {
        node.publish("t", "m").await;
        let polled = node.get_ok("/poll?topic=t&from=earliest").await;
        let commit = json!({"group": group, "cursor": cursor(&polled)});
        node.post_ok("/commit", commit).await;
    }
    let cases = [
        ("", json!([["behind", "current"], null, null])),
        ("?max=1", json!([["behind"], 2, "behind"])),
        ("?after=behind&topic=t", json!([["current"], 2, null])),
        ("?topic=other", json!([[], 0, null])),
        ("?contains=CUR", json!([["current"], 1, null])),
        ("?sort=lag", json!([["behind"], 1, null])),
        ("?failed=true", json!([[], 0, null])),
    ];
    for (query, expected) in cases {
        let path = format!("/admin/groups{query}");
        assert_eq!(page(&node, &path).await, expected, "{path}");
    }
    let time = &node.get_ok("/poll?topic=t&from=1").await["records"][0]["timestamp"];
    assert!(time.is_i64(), "{time}");
    // A client that commits without joining is at work until it has been silent for five minutes.
    let working = node.get_ok("/admin/groups?max=100").await;
    assert!(working["groups"][0]["diagnosis"][0].is_null(), "{working}");
    tokio::time::sleep(std::time::Duration::from_secs(301)).await;
    let described = node.get_ok("/admin/groups/behind").await;
    assert_eq!(described["commits"][0]["oldest_unread"], *time);
    let short = node.get_ok("/admin/groups?max=100").await;
    for group in [&described, &short["groups"][0]] {
        assert_eq!(group["oldest_unread"], *time);
        assert_eq!(group["diagnosis"][0]["reason"], "no_members");
    }
    let long = node.get_ok("/admin/groups?max=101").await;
    for group in [&short["groups"][1], &long["groups"][0]] {
        let added = group
            .get("oldest_unread")
            .or_else(|| group.get("diagnosis"));
        assert_eq!(added, None, "{group}");
    }
}

#[tokio::test(start_paused = true)]
async fn invalid_parameters_are_rejected() {
    let node = node().await;
    for path in [
        "/topics?max=0",
        "/topics?max=1001",
        "/topics?mode=other",
        "/topic-names?degraded=true",
        "/admin/groups?max=-1",
        "/admin/groups?sort=size",
        "/admin/groups?sort=lag&after=a",
        "/admin/groups?topic=a%20b",
    ] {
        assert_eq!(node.get(path).await.0, 400, "{path}");
    }
}
