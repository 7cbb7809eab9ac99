//! Runs the loops in `docs/transactions.md`, of which each promises one output for each input.

use std::os::unix::process::CommandExt as _;

use rustix::process::{Pid, kill_process_group};

use super::*;
use crate::fixtures::{Signal, run};

const INPUTS: usize = 120;
/// Precedes the example for gRPC, which continues the one in `docs/grpc.md`.
const GRPC_PRELUDE: &str = "
import uuid, grpc
pb, services = grpc.protos_and_services('hark/v1/hark.proto')
hark = services.HarkStub(grpc.insecure_channel('localhost:7070'))
";

/// A loop and its child processes, which are killed when it is dropped.
struct Loop(Process);

impl Drop for Loop {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.0.0), Signal::KILL);
    }
}

fn example(language: &str, containing: &str) -> String {
    let page = fs::read_to_string(root().join("docs/transactions.md")).unwrap();
    let fence = format!("```{language}\n");
    let mut blocks = page
        .split(&fence)
        .skip(1)
        .map(|rest| rest.split_once("```").unwrap().0);
    blocks
        .find(|it| it.contains(containing))
        .unwrap()
        .to_owned()
}

/// Runs a loop, kills it after its first output, and runs it again.
async fn check(
    program: &Path,
    code: &str,
    (input, group, output): (&str, &str, &str),
    prefix: &str,
) {
    let (_dir, node) = single(&[]).await;
    let port = format!(":{}", node.http.port());
    let code = code.replace(":7070", &port).replace(":9092", &port);
    let publish = |numbers: std::ops::Range<usize>| {
        let lines: String = numbers.map(|it| it.to_string() + "\n").collect();
        run(&node.url(), &format!("pub {input}")).input(&lines).ok();
    };
    let start = || {
        let mut command = Command::new(program);
        command
            .args(["-c", &code])
            .env("PYTHONDONTWRITEBYTECODE", "1")
            .current_dir(root().join("proto"));
        Loop(Process(
            command
                .process_group(0)
                .stdout(std::process::Stdio::null())
                .spawn()
                .unwrap(),
        ))
    };
    let outputs = async || {
        let polled = node
            .get(&format!("/poll?topic={output}&from=earliest&timeout_ms=0"))
            .await
            .unwrap();
        let records = polled["records"].as_array().unwrap().iter();
        let number = |it: &Value| it["message"].as_str()?.strip_prefix(prefix)?.parse().ok();
        let mut numbers: Vec<usize> = records.map(|it| number(it).unwrap()).collect();
        numbers.sort_unstable();
        numbers
    };
    run(&node.url(), &format!("topic create {output}")).ok();
    if code.contains("/take") {
        run(&node.url(), &format!("topic create {input}")).ok();
        run(
            &node.url(),
            &format!("group create {group} --queue --topic {input} --lease 2s"),
        )
        .ok();
    }
    publish(0..INPUTS / 2);
    let first = start();
    until("the loop has an output", async || {
        !outputs().await.is_empty()
    })
    .await;
    drop(first);
    publish(INPUTS / 2..INPUTS);
    let _second = start();
    let is_finished = async || {
        node.get(&format!("/admin/groups/{group}"))
            .await
            .is_ok_and(|it| it["lag"] == 0)
    };
    until("the loop has finished its input", async || {
        is_finished().await && outputs().await.len() >= INPUTS
    })
    .await;
    assert_eq!(outputs().await, Vec::from_iter(0..INPUTS));
}

#[tokio::test]
async fn the_shell_loops_of_the_manual_process_each_message_once() {
    if test_support::has_programs(&["bash", "curl", "jq", "hostname"]) {
        let bash = Path::new("bash");
        let [group, queue] = ["/poll", "/take"].map(|it| example("bash", it));
        tokio::join!(
            check(
                bash,
                &group,
                ("orders", "billing", "invoices"),
                "invoice for "
            ),
            check(
                bash,
                &queue,
                ("invoices", "mailers", "mail"),
                "please pay the "
            ),
        );
    }
}

#[tokio::test]
async fn the_python_loops_of_the_manual_process_each_message_once() {
    let python = root().join("target/python/bin/python");
    if test_support::has_programs(&[python.to_str().unwrap()]) {
        // The successor of a killed consumer waits for the end of its session.
        let kafka = example("python", "confluent_kafka")
            .replace("\"group.id\"", "\"session.timeout.ms\": 6000, \"group.id\"");
        let grpc = GRPC_PRELUDE.to_owned() + &example("python", "Transact");
        let names = ("orders", "billing", "invoices");
        tokio::join!(
            check(&python, &kafka, names, "invoice for "),
            check(&python, &grpc, names, "invoice for ")
        );
    }
}
