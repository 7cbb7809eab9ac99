//! The web console, in Chromium. Each test starts nodes and runs one file of `crates/doors/console/tests`, which asks
//! for faults on its standard output.

use std::path::Path;
use std::process::Stdio;

use anyhow::{Context, Result, bail, ensure};
use test_support::{has_programs, program};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use crate::fixtures::{Cluster, Net, SHORT_FAILURE_TIMEOUT, test_name};

const CONSOLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../doors/console");
/// Set in the process that [`isolate`] starts.
const ISOLATED: &str = "HARK_TEST_ISOLATED";
const NAMES: [&str; 3] = ["berlin", "lisbon", "oslo"];

#[tokio::test]
async fn the_message_scenarios_pass() -> Result<()> {
    run("messages", 1).await
}

#[tokio::test]
async fn the_administration_scenarios_pass() -> Result<()> {
    run("administration", 1).await
}

#[tokio::test]
async fn the_access_scenarios_pass() -> Result<()> {
    run("access", 1).await
}

#[tokio::test]
async fn the_transaction_scenarios_pass() -> Result<()> {
    run("transactions", 1).await
}

#[tokio::test]
async fn the_mqtt_scenarios_pass() -> Result<()> {
    run("mqtt", 1).await
}

#[tokio::test]
async fn the_cluster_scenarios_pass() -> Result<()> {
    run("cluster", 3).await
}

#[tokio::test]
async fn the_partition_scenarios_pass() -> Result<()> {
    run("partition", 3).await
}

async fn run(test: &str, nodes: u8) -> Result<()> {
    if !has_programs(&["node", "chromium"]) {
        return Ok(());
    }
    if !Path::new(CONSOLE).join("node_modules").exists() {
        test_support::skip("`npm ci` in crates/doors/console");
        return Ok(());
    }
    let is_isolated = std::env::var_os(ISOLATED).is_some();
    if !is_isolated && succeeds("unshare --net ip link set lo up") {
        return isolate();
    }
    let net = match test {
        "partition" if is_isolated => Some(Net::new(nodes)?),
        "partition" => {
            test_support::skip("permission to create network namespaces");
            return Ok(());
        }
        _ => None,
    };
    let mut cluster = Cluster::new(nodes.into()).with_options(&["--rebalance-delay", "0s"]);
    for (node, name) in cluster.nodes.iter_mut().zip(NAMES) {
        node.options(["--node-name", name]);
    }
    if let Some(net) = &net {
        cluster = cluster
            .in_network(net)
            .with_failure_timeout(SHORT_FAILURE_TIMEOUT);
    }
    let mut cluster = cluster.started().await;
    drive(test, &mut cluster, net.as_ref()).await
}

fn succeeds(script: &str) -> bool {
    let output = program("sh").args(["-c", script]).output();
    output.is_ok_and(|output| output.status.success())
}

/// Runs the test again in a network namespace of its own. Chromium aborts all its requests whenever a network interface
/// appears or disappears, which other tests cause.
fn isolate() -> Result<()> {
    let output = program("unshare")
        .args([
            "--net",
            "sh",
            "-c",
            r#"ip link set lo up && exec "$@""#,
            "sh",
        ])
        .arg(std::env::current_exe()?)
        .args(["--exact", &test_name(), "--nocapture"])
        .env(ISOLATED, "1")
        .output()?;
    let printed = [output.stdout, output.stderr].concat();
    let printed = String::from_utf8_lossy(&printed);
    eprintln!("{printed}");
    ensure!(printed.contains("test result: ok. 1 passed"), "it failed");
    Ok(())
}

async fn drive(test: &str, cluster: &mut Cluster, net: Option<&Net>) -> Result<()> {
    let mut script = tokio::process::Command::from(program("node"))
        .args(["--test-reporter=spec", &format!("tests/{test}.js")])
        .current_dir(CONSOLE)
        .env("TEST_NODES", cluster.urls().join(","))
        .env("TEST_PROGRAM", env!("CARGO_BIN_EXE_hark"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let mut replies = script.stdin.take().context("no input")?;
    let mut lines = BufReader::new(script.stdout.take().context("no output")?).lines();
    while let Some(line) = lines.next_line().await? {
        eprintln!("{line}");
        if let Some(request) = line.strip_prefix("fault: ") {
            apply(request, cluster, net)?;
            replies.write_all(b"done\n").await?;
        }
    }
    ensure!(script.wait().await?.success(), "tests/{test}.js failed");
    Ok(())
}

fn apply(request: &str, cluster: &mut Cluster, net: Option<&Net>) -> Result<()> {
    match (request.split(' ').collect::<Vec<_>>().as_slice(), net) {
        (["kill", id], _) => cluster.node(id.parse()?).kill(),
        (["start", id], _) => cluster.node(id.parse()?).start()?,
        ([verb @ ("cut" | "heal"), a, b], Some(net)) => {
            let change = if *verb == "cut" { Net::cut } else { Net::heal };
            change(net, a.parse()?, b.parse()?)?;
            change(net, b.parse()?, a.parse()?)?;
        }
        _ => bail!("unknown fault: {request}"),
    }
    Ok(())
}
