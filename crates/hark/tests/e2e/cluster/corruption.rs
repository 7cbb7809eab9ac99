//! Repair of a corrupted segment file from another replica.

use std::fs;
use std::path::{Path, PathBuf};

use super::leaders;
use crate::fixtures::{Cluster, run};
use crate::until;

const TOPIC: &str = "notes";
const LINES: usize = 2_000;
const MIDDLE: &[u8] = b"note 1000";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupted_records_are_repaired_from_another_replica() {
    let mut cluster = Cluster::form(3).await;
    let servers = cluster.servers();
    run(&servers, &format!("topic create {TOPIC} --rf 3")).ok();
    let lines: Vec<String> = (0..LINES).map(|line| format!("note {line}")).collect();
    run(&servers, "pub notes").input(&lines.join("\n")).ok();

    let damaged = leaders(cluster.any().unwrap(), TOPIC).await[0];
    let node = cluster.node(damaged);
    node.stop().await.unwrap();
    let found = segments_with(&node.data, MIDDLE);
    let [(segment, at)] = found.as_slice() else {
        panic!("{found:?}")
    };
    let mut bytes = fs::read(segment).unwrap();
    bytes[*at] ^= 1;
    fs::write(segment, bytes).unwrap();
    assert_eq!(segments_with(&node.data, MIDDLE), []);
    node.up().await.unwrap();

    let read = format!("sub {TOPIC} --prefer-replica {damaged} --from earliest --count {LINES}");
    let read = run(&node.url(), &read).ok();
    assert_eq!(Vec::from_iter(read.lines()), lines);
    let data = &cluster.node(damaged).data;
    until("the file is what it was", async || {
        segments_with(data, MIDDLE) == found
    })
    .await;
}

/// Returns each segment file under `directory` that contains `text`, with the byte offset of the match.
fn segments_with(directory: &Path, text: &[u8]) -> Vec<(PathBuf, usize)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(segments_with(&path, text));
        } else if path.extension().is_some_and(|it| it == "segment") {
            let bytes = fs::read(&path).unwrap();
            let at = bytes.windows(text.len()).position(|window| window == text);
            found.extend(at.map(|at| (path, at)));
        }
    }
    found
}
