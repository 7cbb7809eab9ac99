//! Backups of a cluster that has lost records by a mistake, or of which a part is unavailable.

use std::time::Duration;

use super::*;

#[tokio::test]
async fn the_records_of_an_emptied_topic_stay_until_they_are_pruned() {
    let (temp, node) = single(&[]).await;
    let server = node.url();
    let dir = temp.path().join("backup");
    let topics = [
        "plain",
        "expiring --retention 1d",
        "gossip --mode gossip --retention 1d",
    ];
    let names = topics.map(|it| it.split(' ').next().unwrap());
    for (options, name) in topics.iter().zip(names) {
        run(&server, &format!("topic create {options}")).ok();
        publish(&node, name, 0..5).await;
    }
    summary(&node, "backup", &dir, "");
    for name in names {
        run(&server, &format!("topic empty {name} --yes")).ok();
    }
    let (code, _, said) = run(&server, &format!("backup {}", dir.display())).output();
    assert_eq!(code, 0, "{said}");
    assert_eq!(summary(&node, "backup", &dir, "")["deleted_topics"], 3);
    for name in names {
        let selector = said
            .split(' ')
            .find(|it| it.starts_with(&format!("{name}@")));
        let options = format!("--topic {} --as old-{name}", selector.expect(&said));
        summary(&node, "restore", &dir, &options);
        assert_eq!(
            messages(&records(&node, &format!("old-{name}"), 5).await),
            numbered(0..5)
        );
    }
    assert_eq!(
        summary(&node, "backup", &dir, "--prune")["deleted_topics"],
        0
    );
}

#[tokio::test]
async fn a_topic_that_is_trimmed_all_the_time_keeps_its_latest_states_and_its_largest() {
    let (temp, node) = single(&[]).await;
    let dir = temp.path().join("backup");
    run(&node.url(), "topic create t --partitions 1").ok();
    let mut end = 0;
    for count in [1, 9, 2, 3, 4, 5, 6] {
        let trim = json!({"partition": 0, "before": end});
        node.post("/admin/topics/t/delete-records", Some(trim))
            .await
            .unwrap();
        publish(&node, "t", end..end + count).await;
        end += count;
        summary(&node, "backup", &dir, "");
    }
    let contents = summary(&node, "restore", &dir, "--check");
    let states = contents["topics"].as_array().unwrap().iter();
    let records = Vec::from_iter(states.map(|it| it["records"].as_u64().unwrap()));
    assert_eq!(records, [6, 5, 4, 9]);
}

#[tokio::test]
async fn retention_needs_no_pruning() {
    let (temp, node) = single(&["--retention-interval", "100ms"]).await;
    let dir = temp.path().join("backup");
    run(&node.url(), "topic create t --partitions 1 --retention 3s").ok();
    publish(&node, "t", 0..5).await;
    summary(&node, "backup", &dir, "");
    until("the records have expired", async || {
        tokio::time::sleep(Duration::from_millis(100)).await;
        node.get("/admin/topics/t").await.unwrap()["records"] == 0
    })
    .await;
    let later = summary(&node, "backup", &dir, "");
    assert_eq!(
        (&later["deleted_topics"], &later["records"]),
        (&json!(0), &json!(0))
    );
}

#[tokio::test]
async fn an_unavailable_partition_keeps_its_earlier_records_and_stops_no_other() {
    let mut source = Cluster::form(2).await;
    let server = source.nodes[0].url();
    let dir = source.path("backup");
    run(
        &server,
        "topic create split --partitions 2 --replication-factor 1",
    )
    .ok();
    let partitions = &source.nodes[0].get("/admin/topics/split").await.unwrap()["partitions"];
    let kept = partitions
        .as_array()
        .unwrap()
        .iter()
        .position(|it| it["leader"] == 0)
        .unwrap();
    let send = |partition: usize, text: &str| {
        run(
            &server,
            &format!("pub split {text} --partition {partition}"),
        )
        .ok()
    };
    send(kept, "m0");
    send(1 - kept, "m1");
    summary(&source.nodes[0], "backup", &dir, "");
    send(kept, "m2");
    send(1 - kept, "unsaved");
    source.nodes[1].stop().await.unwrap();
    run(&server, &format!("backup {} --retry-for 1s", dir.display()))
        .fails(9, &format!("topic 'split', partition {}", 1 - kept));

    let (_temp, target) = single(&[]).await;
    let problem = format!("topic 'split', partition {}", 1 - kept);
    run(&target.url(), &format!("restore {} --check", dir.display())).fails(9, &problem);
    let restored = summary(&target, "restore", &dir, "");
    assert!(
        restored["problems"].to_string().contains(&problem),
        "{restored}"
    );
    assert_eq!(
        messages(&records(&target, "split", 3).await),
        numbered(0..3)
    );

    source.up().await.unwrap();
    summary(&source.nodes[0], "backup", &dir, "");
    assert_eq!(
        summary(&target, "restore", &dir, "--check")["problems"],
        json!([])
    );
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 3);
}

#[tokio::test]
async fn a_node_without_a_majority_saves_what_it_has() {
    let mut source = Cluster::form(3).await;
    let server = source.nodes[0].url();
    let dir = source.path("backup");
    run(&server, "topic create sales --mode gossip").ok();
    run(&server, "topic create orders --partitions 3").ok();
    publish(&source.nodes[0], "orders", 0..3).await;
    summary(&source.nodes[0], "backup", &dir, "");
    for number in 3..6 {
        run(
            &server,
            &format!("pub orders m{number} --partition {}", number % 3),
        )
        .ok();
    }
    until("the survivor knows that they are committed", async || {
        read(&source.nodes[0], "orders", "from=earliest&prefer=0")
            .await
            .0
            .len()
            == 6
    })
    .await;
    source.nodes[1..].iter_mut().for_each(|it| it.kill());
    publish(&source.nodes[0], "sales", 0..5).await;
    run(&server, &format!("backup {} --retry-for 1s", dir.display()))
        .fails(9, "no majority of its voters");

    let (_temp, target) = single(&[]).await;
    let (code, _, warnings) = run(&target.url(), &format!("restore {}", dir.display())).output();
    assert!(
        code == 0 && warnings.contains("no leader answers"),
        "{warnings}"
    );
    assert_eq!(
        messages(&records(&target, "sales", 5).await),
        numbered(0..5)
    );
    assert_eq!(
        messages(&records(&target, "orders", 6).await),
        numbered(0..6)
    );
}
