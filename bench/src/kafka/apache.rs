//! Configures Apache Kafka in KRaft mode, with every node as broker and controller.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

/// The heap of `kafka-server-start.sh` and the performance options of `kafka-run-class.sh`.
const JVM_OPTIONS: [&str; 9] = [
    "-Xmx1G",
    "-Xms1G",
    "-server",
    "-XX:+UseG1GC",
    "-XX:MaxGCPauseMillis=20",
    "-XX:InitiatingHeapOccupancyPercent=35",
    "-XX:+ExplicitGCInvokesConcurrent",
    "-XX:MaxInlineLevel=15",
    "-Djava.awt.headless=true",
];
const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";

/// Formats a data directory for each node, and returns the commands that start the nodes.
pub(super) fn commands(
    jars: &Path,
    dir: &Path,
    addresses: &[SocketAddr],
    controllers: &[SocketAddr],
) -> Result<Vec<Command>> {
    let mut commands = Vec::new();
    for (id, (address, controller)) in addresses.iter().zip(controllers).enumerate() {
        let node = format!(
            "node.id={id}\nlisteners=PLAINTEXT://{address},CONTROLLER://{controller}\nlog.dirs={}\n",
            dir.join(id.to_string()).display()
        );
        let file = dir.join(format!("{id}.properties"));
        std::fs::write(&file, node + &shared_settings(controllers))
            .context("write the configuration")?;
        format_storage(jars, &file)?;
        let mut command = java(jars);
        command.args(JVM_OPTIONS).arg("kafka.Kafka").arg(file);
        commands.push(command);
    }
    Ok(commands)
}

fn shared_settings(controllers: &[SocketAddr]) -> String {
    let voters = controllers.iter().enumerate();
    let voters: Vec<_> = voters
        .map(|(id, address)| format!("{id}@{address}"))
        .collect();
    let nodes = voters.len();
    let majority = voters.len() / 2 + 1;
    // With the default delays, a topic's files would be deleted a minute later, during another run.
    format!(
        "process.roles=broker,controller\n\
         controller.listener.names=CONTROLLER\n\
         controller.quorum.voters={}\n\
         offsets.topic.replication.factor={nodes}\n\
         transaction.state.log.replication.factor={nodes}\n\
         transaction.state.log.min.isr={majority}\n\
         share.coordinator.state.topic.replication.factor={nodes}\n\
         share.coordinator.state.topic.min.isr={majority}\n\
         log.segment.delete.delay.ms=100\n\
         log.initial.task.delay.ms=1000\n",
        voters.join(",")
    )
}

fn format_storage(jars: &Path, settings: &Path) -> Result<()> {
    let output = java(jars)
        .args(["-XX:TieredStopAtLevel=1", "kafka.tools.StorageTool"])
        .args(["format", "--cluster-id", CLUSTER_ID, "--config"])
        .arg(settings)
        .output()
        .context("start java")?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "format Kafka's storage: {errors}");
    Ok(())
}

/// Builds a `java` command with the same log level as Hark's.
pub(super) fn java(jars: &Path) -> Command {
    let mut command = Command::new("java");
    command.arg("-cp").arg(jars.join("*"));
    command.arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn");
    command
}
