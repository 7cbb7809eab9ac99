//! The directory of a backup: later runs, interruptions, damage, encryption, and the format of earlier releases.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use archive::{Request, Response};

use super::*;

fn files_in(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|it| it.unwrap().path());
    entries
        .flat_map(|it| if it.is_dir() { files_in(&it) } else { vec![it] })
        .collect()
}

/// Publishes lines of a kilobyte that do not compress.
fn publish_bulk(node: &Node, topic: &str, count: u64) {
    let line = |number: u64| {
        (0..64)
            .map(|it| format!("{:016x}", model::mix(number << 8 | it)))
            .collect::<String>()
            + "\n"
    };
    run(&node.url(), &format!("pub {topic}"))
        .input(&(0..count).map(line).collect::<String>())
        .ok();
}

#[tokio::test]
async fn a_later_run_copies_only_what_is_new_and_prunes_what_was_deleted() {
    let (temp, node) = single(&[]).await;
    let dir = temp.path().join("backup");
    run(&node.url(), "topic create bulk --partitions 1").ok();
    publish_bulk(&node, "bulk", 500);
    let copied = || {
        summary(&node, "backup", &dir, "")["copied_bytes"]
            .as_u64()
            .unwrap()
    };
    assert!(copied() > 250_000);
    assert_eq!(copied(), 0);
    publish(&node, "bulk", 0..3).await;
    assert!((1..1_000).contains(&copied()));
    let trim = json!({"partition": 0, "before": 501});
    node.post("/admin/topics/bulk/delete-records", Some(trim))
        .await
        .unwrap();
    assert_eq!(summary(&node, "backup", &dir, "--prune")["copied_bytes"], 0);
    assert!(
        files_in(&dir)
            .iter()
            .map(|it| it.metadata().unwrap().len())
            .sum::<u64>()
            < 2_000
    );

    let (_temp, target) = single(&[]).await;
    summary(&target, "restore", &dir, "");
    assert_eq!(
        records(&target, "bulk", 2).await,
        records(&node, "bulk", 2).await
    );
    run(&target.url(), &format!("backup {}", dir.display())).fails(5, "use another directory");
    run(&node.url(), &format!("backup {}", temp.path().display()))
        .fails(5, "name an empty directory");
}

#[tokio::test]
async fn a_run_that_fails_is_continued_and_is_not_restored() {
    let mut source = Cluster::form(2).await;
    let server = source.nodes[0].url();
    let dir = source.path("backup");
    run(&server, "topic create bulk --partitions 1").ok();
    publish_bulk(&source.nodes[0], "bulk", 500);
    // One of these partitions has no leader, so the run waits until it is interrupted.
    run(
        &server,
        "topic create stuck --partitions 2 --replication-factor 1",
    )
    .ok();
    publish(&source.nodes[0], "stuck", 0..20).await;
    source.nodes[1].stop().await.unwrap();
    let mut backup = run(&server, &format!("backup {}", dir.display())).command;
    let backup = harness::Process::start(&mut backup, Some(&source.path("backup.out"))).unwrap();
    until("the progress lists a file", async || {
        fs::metadata(dir.join("unfinished")).is_ok_and(|it| it.len() > 60)
    })
    .await;
    run(&server, &format!("backup {}", dir.display()))
        .fails(6, "another backup or restore is using");
    drop(backup);

    let (_temp, target) = single(&[]).await;
    run(&target.url(), &format!("restore {}", dir.display())).fails(5, "is incomplete");
    source.up().await.unwrap();
    assert!(
        summary(&source.nodes[0], "backup", &dir, "")["copied_bytes"]
            .as_u64()
            .unwrap()
            < 10_000
    );
    assert_eq!(summary(&target, "restore", &dir, "")["records"], 520);
    assert_eq!(
        records(&target, "bulk", 500).await,
        records(&source.nodes[0], "bulk", 500).await
    );
}

#[tokio::test]
async fn an_interrupted_restore_hides_its_topic_and_is_continued() {
    let (temp, source) = single(&[]).await;
    let (_temp, target) = single(&[]).await;
    let dir = temp.path().join("backup");
    run(&source.url(), "topic create orders --partitions 1").ok();
    publish(&source, "orders", 0..10).await;
    run(&source.url(), "topic create taken").ok();
    summary(&source, "backup", &dir, "");
    let contents = |path: &Path| {
        let file = fs::read(path).unwrap();
        bytes::Bytes::copy_from_slice(&file[9..file.len() - 4])
    };
    let manifest: archive::Manifest = archive::decode(&contents(&dir.join("manifest"))).unwrap();
    let call = async |request: Request| {
        let post = crate::fixtures::http().post(format!("{}/admin/backup", target.url()));
        let post = post
            .header("content-type", "application/octet-stream")
            .body(archive::encode(&request));
        archive::decode::<Response>(&post.send().await.unwrap().bytes().await.unwrap()).unwrap()
    };
    let topic = manifest.topics[0].topic.clone().into();
    let backup = manifest.id.map(|it| format!("{it:02x}")).concat();
    let Response::Begun { links, .. } = call(Request::BeginTopic { topic, backup }).await else {
        panic!()
    };
    let mut batches: Vec<wire::Batch> =
        archive::decode(&contents(&files_in(&dir.join("data"))[0])).unwrap();
    batches.truncate(4);
    let log = model::PartitionId {
        topic: links[0],
        index: model::PartitionIndex(0),
    };
    let zero = model::Offset::ZERO;
    call(Request::Append(archive::AppendLogRequest {
        log,
        from: zero,
        batches,
        until: zero,
        start: zero,
    }))
    .await;

    assert!(has_no_topics(&target).await);
    let warnings = async || target.get("/status").await.unwrap()["warnings"].to_string();
    assert!(warnings().await.contains("hides the topic 'orders'."));
    for request in [
        target
            .post("/publish", Some(json!({"topic": "orders", "message": "x"})))
            .await,
        target.get("/poll?topic=orders&from=earliest").await,
    ] {
        assert!(
            request
                .unwrap_err()
                .to_string()
                .contains("is being restored")
        );
    }
    run(&target.url(), "pub taken x").ok();
    run(&target.url(), &format!("restore {}", dir.display())).fails(5, "these topics exist: taken");
    run(&target.url(), "topic delete taken --yes").ok();
    summary(&target, "restore", &dir, "");
    assert_eq!(
        records(&target, "orders", 10).await,
        records(&source, "orders", 10).await
    );
    assert!(!warnings().await.contains("restore"));
}

#[tokio::test]
async fn damage_to_any_file_is_refused_before_anything_changes() {
    let (temp, source) = single(&[]).await;
    let (_temp, target) = single(&[]).await;
    let dir = temp.path().join("backup");
    publish(&source, "a", 0..3).await;
    publish(&source, "z", 0..1).await;
    source
        .post(
            "/publish",
            Some(json!({"topic": "z", "message": "x", "delay_ms": 3_600_000})),
        )
        .await
        .unwrap();
    summary(&source, "backup", &dir, "");
    fs::write(dir.join("manifest"), "damaged").unwrap();
    summary(&target, "restore", &dir, "--check");
    summary(&source, "backup", &dir, "");
    fs::remove_file(dir.join("manifest.copy")).unwrap();
    let files = files_in(&dir);
    let restore = format!("restore {}", dir.display());
    for (file, other) in files.iter().zip(files.iter().cycle().skip(1)) {
        let intact = fs::read(file).unwrap();
        let mut flipped = intact.clone();
        flipped[intact.len() / 2] ^= 4;
        for damaged in [
            flipped,
            intact[..intact.len() - 1].to_vec(),
            Vec::new(),
            fs::read(other).unwrap(),
        ] {
            fs::write(file, damaged).unwrap();
            run(&target.url(), &restore).fails(5, "backup in");
        }
        fs::remove_file(file).unwrap();
        run(&target.url(), &restore).fails(5, "is missing");
        fs::write(file, intact).unwrap();
    }
    assert!(has_no_topics(&target).await);
    run(&target.url(), "topic create a").ok();

    files_in(&dir.join("data"))
        .iter()
        .for_each(|it| fs::remove_file(it).unwrap());
    for topic in ["topic 'a'", "topic 'z'"] {
        run(&target.url(), &format!("{restore} --check")).fails(5, topic);
    }
    summary(&source, "backup", &dir, "");
    summary(&target, "restore", &dir, "--check");
}

#[tokio::test]
async fn the_backup_of_an_encrypted_cluster_is_encrypted() {
    let temp = test_support::memory_dir().unwrap();
    let key = |name: &str, text: String| {
        let path = temp.path().join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        format!("--encryption-key-file={}", path.display())
    };
    let wrong = key("wrong", format!("1:{}", "cd".repeat(32)));
    let key = key("key", format!("1:{}", "ab".repeat(32)));
    let (_source_dir, source) = single(&[&key]).await;
    let (_plain_dir, plain) = single(&[]).await;
    let dir = temp.path().join("backup");
    run(&source.url(), "pub confidential secret-text").ok();
    run(&source.url(), "pub confidential secret-later --delay 1h").ok();
    run(&source.url(), &format!("backup {}", dir.display())).fails(78, "must be encrypted too");
    assert!(!dir.exists());
    summary(&source, "backup", &dir, &key);
    for file in files_in(&dir) {
        let text = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
        assert!(!text.contains("secret") && !text.contains("confidential"));
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o077, 0);
    }
    let restore = |options: &str| {
        run(
            &plain.url(),
            format!("restore {} {options}", dir.display()).trim_end(),
        )
    };
    restore("").fails(78, "is encrypted");
    restore(&wrong).fails(78, "another key");
    restore(&key).fails(5, "--allow-unencrypted");
    restore(&format!("{key} --allow-unencrypted")).ok();
    assert_eq!(
        messages(&records(&plain, "confidential", 1).await),
        ["secret-text"]
    );
}

/// `format-1` was written by the release that introduced the format. Never regenerate it.
#[tokio::test]
async fn a_backup_in_the_first_format_is_restored() {
    let (temp, node) = single(&[]).await;
    let key = temp.path().join("key");
    ::files::durable::replace(&key, format!("1:{}", "07".repeat(32)).as_bytes(), 0o600).unwrap();
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/backup/format-1");
    let options = format!("--encryption-key-file {}", key.display());
    assert_eq!(
        summary(&node, "restore", &dir, &options),
        json!({"topics": 2, "records": 5, "groups": 2, "delayed_messages": 1, "users": 1, "rules": 1, "problems": []})
    );
    let read = |words| {
        run(&node.url(), words)
            .login("ann", "correct horse battery")
            .ok()
    };
    assert_eq!(read("sub orders --group billing -n 2"), "m1\nm2\n");
    assert_eq!(read("sub sales --from earliest -n 2"), "m0\nm1\n");
}

/// Like `format-1`, `format-2` must never be regenerated.
#[tokio::test]
async fn a_backup_with_mqtt_sessions_is_restored() {
    let (_temp, node) = single(&[]).await;
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/backup/format-2");
    assert_eq!(summary(&node, "restore", &dir, "")["mqtt_sessions"], 1);
    let described = run(&node.url(), "mqtt describe pump --output json").ok();
    let described: Value = serde_json::from_str(&described).unwrap();
    assert_eq!(described["subscriptions"][0]["filter"], "plant/#");
    assert_eq!(described["topics"], json!([{"topic": "mqtt", "lag": 1}]));
}
