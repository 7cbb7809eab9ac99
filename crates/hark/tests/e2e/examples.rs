//! Runs every consumer program in the manual through a rebalance and two restarts of its node.

mod help;
mod scripts;
mod transactions;
mod worker;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use sorted::SortedSet;

use crate::fixtures::{Node, Process, single};
use crate::until;

const ROUND: usize = 120;

/// A Python code block from the manual that consumes in a group or a queue, and prints the messages.
struct Example {
    page: PathBuf,
    code: String,
}

struct Consumer {
    process: Process,
    output: PathBuf,
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn examples(are_workers: bool) -> Vec<Example> {
    let docs = fs::read_dir(root().join("docs")).unwrap();
    let pages = docs
        .map(|entry| entry.unwrap().path())
        .chain([root().join("README.md")]);
    let mut examples = Vec::new();
    for page in pages.filter(|page| page.extension().is_some_and(|it| it == "md")) {
        let text = fs::read_to_string(&page).unwrap();
        let blocks = text.split("```python\n").skip(1);
        let blocks = blocks.map(|rest| rest.split_once("```").unwrap().0);
        let consumers = blocks.filter(|code| code.contains("consumer") && code.contains("print("));
        for code in consumers.filter(|code| code.contains("/take") == are_workers) {
            let page = page.clone();
            let code = code.to_owned();
            examples.push(Example { page, code });
        }
    }
    examples
}

impl Example {
    fn name<'a>(&self, names: [&'a str; 2]) -> &'a str {
        let is_mentioned = |name: &&str| self.code.contains(&format!("\"{name}\""));
        names.into_iter().find(is_mentioned).unwrap()
    }

    /// Starts the example with a name of its own, changing only the port and adding a delay per message.
    fn start(&self, python: &Path, node: &Node, output: PathBuf) -> Consumer {
        let code = self
            .code
            .replace(":7070", &format!(":{}", node.http.port()));
        let code = code.replace("    print(record", "    time.sleep(0.01); print(record");
        let child = Command::new(python)
            .args(["-B", "-c", &code])
            .arg(output.file_name().unwrap())
            .current_dir(root().join("proto"))
            .stdout(File::create(&output).unwrap())
            .spawn()
            .unwrap();
        let process = Process(child);
        Consumer { process, output }
    }

    async fn check(&self, python: &Path) {
        let (dir, mut node) = single(&[]).await;
        let topic = self.name(["news", "jobs"]);
        let group = format!("/admin/groups/{}", self.name(["indexer", "workers"]));
        let new = json!({"name": topic, "partitions": 2});
        node.post("/admin/topics", Some(new)).await.unwrap();
        let publish = async |node: &Node, round: usize| {
            for n in round * ROUND..(round + 1) * ROUND {
                let message = json!({"topic": topic, "partition": n % 2, "message": n.to_string()});
                node.post("/publish", Some(message)).await.unwrap();
            }
        };
        let wait_for = async |node: &Node, what: &str, is_reached: fn(Value) -> bool| {
            let what = format!("{}: {what}", self.page.display());
            until(&what, async || node.get(&group).await.is_ok_and(is_reached)).await;
        };
        let is_shared =
            |group: Value| group["state"] == "stable" && group["members"][1].is_object();
        let is_finished = |group: Value| group["lag"] == 0;

        publish(&node, 0).await;
        let mut consumers = vec![self.start(python, &node, dir.path().join("a"))];
        until("the first works", async || {
            !processed(&consumers).is_empty()
        })
        .await;
        consumers.push(self.start(python, &node, dir.path().join("b")));
        wait_for(&node, "both are members", is_shared).await;
        publish(&node, 1).await;
        wait_for(&node, "the rebalance is survived", is_finished).await;
        assert_eq!(processed(&consumers), Vec::from_iter(0..2 * ROUND));
        assert_ne!(processed(&consumers[1..]), [0; 0]);

        publish(&node, 2).await;
        node.stop().await.unwrap();
        node.up().await.unwrap();
        publish(&node, 3).await;
        node.kill();
        node.up().await.unwrap();
        publish(&node, 4).await;
        wait_for(&node, "the restarts are survived", is_finished).await;
        assert_eq!(
            SortedSet::from_iter(processed(&consumers)),
            SortedSet::from_iter(0..5 * ROUND)
        );
        for consumer in &mut consumers {
            assert_eq!(consumer.process.0.try_wait().unwrap(), None);
        }
    }
}

/// Returns the printed numbers in ascending order, with duplicates.
fn processed(consumers: &[Consumer]) -> Vec<usize> {
    let outputs = consumers
        .iter()
        .map(|it| fs::read_to_string(&it.output).unwrap());
    let text: String = outputs.collect();
    let mut numbers = Vec::from_iter(text.lines().map(|line| line.parse().unwrap()));
    numbers.sort_unstable();
    numbers
}

#[tokio::test]
async fn the_consumers_of_the_manual_survive_a_rebalance_and_restarts() {
    let python = root().join("target/python/bin/python");
    if !test_support::has_programs(&[python.to_str().unwrap()]) {
        return;
    }
    let examples = examples(false);
    assert!(examples.len() >= 2, "one for HTTP and one for gRPC");
    futures_util::future::join_all(examples.iter().map(|it| it.check(&python))).await;
}
