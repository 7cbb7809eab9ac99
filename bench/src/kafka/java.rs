//! Runs the loads of `Loads.java`. librdkafka lacks the second transaction protocol, and its Rust binding lacks share consumers.

use std::io::{BufRead as _, BufReader, Write as _};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};

use super::cluster::Cluster;
use super::load::{self, Stopwatch};
use super::topic::Topic;
use super::{WARM_COMPILER_SHARE, apache};
use crate::figure::{self, Figures};
use crate::meter::processor_time;
use crate::plan::Plan;
use crate::report::note;
use crate::run::Load;

/// The first tier alone compiles the client within seconds, and leaves the processor to the servers.
const CLIENT_OPTIONS: [&str; 2] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"];
const WARM_UP_STEP: Duration = Duration::from_secs(5);
/// Keys of Kafka APIs.
const END_TXN: i16 = 26;
const SHARE_FETCH: i16 = 78;

/// The client's process, which is killed on drop.
pub(super) struct Client {
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

/// Starts the client, and warms it up together with the servers' code for this load.
pub(super) async fn warm_up(
    cluster: &Cluster,
    topic: &Topic,
    jars: &Path,
    plan: &Plan,
) -> Result<Client> {
    let api = match topic.run.load {
        Load::Share => SHARE_FETCH,
        _ => END_TXN,
    };
    topic.run.build.require(|| cluster.has_api(api))?;
    let mut client = Client::start(jars, cluster.dir(), topic)?;
    let meter = &topic.meter;
    let began = Instant::now();
    let limit = Duration::from_secs(plan.warm_up) * u32::from(topic.run.nodes);
    loop {
        let compiler = meter.compiler_time();
        let cpu = meter.cpu_time()?;
        let figures;
        (client, figures) = round(cluster, topic, client, WARM_UP_STEP).await?;
        note(&format!(
            "warm-up: {}: {}",
            topic.run,
            figure::list(&figures)
        ));
        let compiler = meter.compiler_time().saturating_sub(compiler);
        let share = compiler.div_duration_f64(meter.cpu_time()?.since(cpu).servers);
        if share < WARM_COMPILER_SHARE || began.elapsed() >= limit {
            return Ok(client);
        }
    }
}

pub(super) async fn round(
    cluster: &Cluster,
    topic: &Topic,
    mut client: Client,
    length: Duration,
) -> Result<(Client, Figures)> {
    let amount = match topic.run.load {
        Load::Share => {
            let offsets = topic.spawn(load::fill).await?;
            (offsets.end - offsets.start) * u64::from(topic.run.partitions)
        }
        _ => u64::try_from(length.as_millis())?,
    };
    cluster.settle().await?;
    topic
        .spawn(move |topic| client.run(topic, amount).map(|it| (client, it)))
        .await
}

impl Client {
    fn start(jars: &Path, dir: &Path, topic: &Topic) -> Result<Self> {
        let source = dir.join("Loads.java");
        std::fs::write(&source, include_str!("Loads.java")).context("write the client")?;
        let load = if topic.run.load == Load::Share {
            "share"
        } else {
            "transactions"
        };
        let servers = topic.client.get("bootstrap.servers").unwrap_or_default();
        let mut command = apache::java(jars);
        command
            .args(CLIENT_OPTIONS)
            .arg(source)
            .args([load, servers, &topic.name]);
        command.args([topic.run.partitions, topic.run.size].map(|it| it.to_string()));
        let mut process = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .context("start java")?;
        let (input, output) = process
            .stdin
            .take()
            .zip(process.stdout.take())
            .context("connect to java")?;
        let output = BufReader::new(output);
        let mut client = Self {
            process,
            input,
            output,
        };
        client.read_line()?;
        Ok(client)
    }

    fn run(&mut self, topic: &Topic, amount: u64) -> Result<Figures> {
        let before = processor_time(self.process.id())?;
        let stopwatch = Stopwatch::start(topic)?;
        writeln!(self.input, "{amount}").context("start a round")?;
        let count = self.read_line()?.trim().parse()?;
        ensure!(
            topic.run.load != Load::Share || count == amount,
            "{count} of {amount} messages were delivered"
        );
        let used = processor_time(self.process.id())?.saturating_sub(before);
        let figures = stopwatch.figures_with_client(count, stopwatch.began.elapsed(), used)?;
        // The client checks the round before it is ready again.
        self.read_line()?;
        Ok(figures)
    }

    fn read_line(&mut self) -> Result<String> {
        let mut line = String::new();
        ensure!(
            self.output.read_line(&mut line)? > 0,
            "the Java client has failed"
        );
        Ok(line)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        // Ignore errors: the process may have exited already.
        drop(self.process.kill());
        drop(self.process.wait());
    }
}
