//! The MQTT workloads: version 3.1.1 on one node. Those that measure a rate use QoS 1 and persistent subscribers.

mod audit;
mod clients;
mod connection;
mod costs;
mod logins;
mod packet;
mod publisher;
mod server;

use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use tokio::task::spawn_blocking;

use self::clients::Clients;
pub(crate) use self::server::mosquitto_version;
use crate::clock::WARM_UP;
use crate::disk;
use crate::figure::{self, Figures, Metric};
use crate::meter::Meter;
use crate::process::raise_file_limit;
use crate::programs::Programs;
use crate::report::note;
use crate::run::{Load, Run};

/// Time allowed for creating the sessions and publishing their backlog.
const SETUP_TIMEOUT: Duration = Duration::from_secs(60);
/// Time after which missing messages count as undelivered.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);
/// Messages that wait for each offline session.
const BACKLOG: u64 = 10;

/// The clients of a workload. Message `n` is sent by publisher `n % publishers` to name `n % names`.
#[derive(Debug, Clone, Copy)]
struct Topology {
    publishers: usize,
    /// Messages in flight per publisher.
    window: usize,
    /// Number of MQTT topic names.
    names: usize,
    subscribers: usize,
    /// Whether each subscriber gets only the name with its own index, instead of all names.
    has_own_names: bool,
}

/// Starts the system, runs the workload and stops the system.
pub(crate) async fn run(
    run: &Run,
    programs: &Programs,
    dir: &Path,
    length: Duration,
) -> Result<Figures> {
    let topology = Topology::of(run.load);
    let run = *run;
    if let Some(topology) = topology {
        raise_file_limit(u32::try_from(topology.publishers + topology.subscribers)?)?;
    }
    let scratch = disk::scratch(dir)?;
    let (server, address) = server::start(&run, programs, scratch.path()).await?;
    let meter = Meter::new(vec![server.id()]);
    let Some(topology) = topology else {
        let measured = spawn_blocking(move || match run.load {
            Load::MqttLogins => logins::storm(address, &meter),
            Load::MqttRetained => costs::replay(address, run.size, &meter),
            _ => costs::trickle(address, run.size, &meter, length),
        });
        return measured.await?;
    };
    let measured = spawn_blocking(move || measure(&run, topology, address, &meter, length));
    let (clients, figures) = measured.await??;
    // The side that closes first keeps its port in TIME_WAIT, and the clients would soon hold all free ports.
    drop(server);
    drop(clients);
    // A missing message looks like a slow server. Only a peer may be that slow.
    if run.kind.is_hark() && figures.iter().any(|(metric, _)| metric.is_timeout()) {
        bail!("timed out: {}", figure::list(&figures));
    }
    Ok(figures)
}

/// Returns the figures, and the clients with their connections still open.
fn measure(
    run: &Run,
    topology: Topology,
    address: SocketAddr,
    meter: &Meter,
    length: Duration,
) -> Result<(Clients, Figures)> {
    let mut clients = Clients::new(address, topology, run.size)?;
    let has_backlog = run.load == Load::MqttBacklog;
    if !set_up(&mut clients, topology, has_backlog)? {
        note(&format!("{run}: set-up stopped at {}", clients.progress()));
        let figures = vec![(Metric::SetupTimeout, SETUP_TIMEOUT.as_secs_f64())];
        return Ok((clients, figures));
    }
    let mut figures = if has_backlog {
        resume(&mut clients, meter)?
    } else {
        stream(&mut clients, meter, WARM_UP)?
    };
    // If the warm-up has timed out, its figures stand.
    if !has_backlog && clients.is_drained() {
        figures = stream(&mut clients, meter, length)?;
    }
    figures.extend(clients.faults());
    Ok((clients, figures))
}

/// Connects all clients, and for a backlog publishes it to the offline subscribers. Returns false after a timeout.
fn set_up(clients: &mut Clients, topology: Topology, has_backlog: bool) -> Result<bool> {
    let deadline = Instant::now() + SETUP_TIMEOUT;
    let is_connected = clients.connect(deadline)?;
    if !is_connected || !has_backlog {
        return Ok(is_connected);
    }
    let messages = BACKLOG * topology.names as u64;
    Ok(clients.disconnect_subscribers(deadline)? && clients.fill(messages, deadline)?)
}

/// Publishes for `length`, and measures until the last delivery. A fixed interval would misjudge a server that
/// delivers in bursts, because a full window can hold more than a second of work.
fn stream(clients: &mut Clients, meter: &Meter, length: Duration) -> Result<Figures> {
    clients.times.reset();
    let mut figures = throughput(clients, meter, |clients| {
        clients.start_publishing()?;
        clients.serve(length)?;
        clients.drain(Instant::now() + DELIVERY_TIMEOUT)
    })?;
    if !clients.times.is_empty() {
        figures.extend(figure::latency(&clients.times));
    }
    Ok(figures)
}

/// Measures from the first reconnection to the last delivery of the backlog.
fn resume(clients: &mut Clients, meter: &Meter) -> Result<Figures> {
    // Keeps the server's deferred work for the set-up out of the measurement.
    clients.serve(WARM_UP)?;
    let deadline = Instant::now() + DELIVERY_TIMEOUT;
    throughput(clients, meter, |clients| {
        clients.resume_subscribers(deadline)?;
        clients.drain(deadline)
    })
}

/// Returns the rate and the CPU time of the deliveries during `phase`.
fn throughput(
    clients: &mut Clients,
    meter: &Meter,
    phase: impl FnOnce(&mut Clients) -> Result<()>,
) -> Result<Figures> {
    let earlier = clients.delivered();
    let before = meter.cpu_time()?;
    let began = Instant::now();
    phase(clients)?;
    let took = began.elapsed();
    let used = meter.cpu_time()?.since(before);
    Ok(match clients.delivered() - earlier {
        0 => vec![(Metric::Rate, 0.0)],
        delivered => figure::throughput(delivered, took, used),
    })
}

impl Topology {
    /// Returns `None` for a load that measures a cost.
    fn of(load: Load) -> Option<Self> {
        let (publishers, window, names, subscribers) = match load {
            Load::MqttFanIn => (1000, 1, 1000, 1),
            Load::MqttFanOut => (1, 64, 1, 1000),
            Load::MqttBacklog => (1, 256, 10_000, 10_000),
            _ => return None,
        };
        Some(Self {
            publishers,
            window,
            names,
            subscribers,
            has_own_names: load == Load::MqttBacklog,
        })
    }

    /// Returns the number of subscribers that get each message.
    const fn copies(self) -> u64 {
        if self.has_own_names {
            1
        } else {
            self.subscribers as u64
        }
    }

    fn filter(self, subscriber: usize) -> String {
        match (self.has_own_names, self.names) {
            (true, _) => name(subscriber),
            (false, 1) => name(0),
            // For `load/#`, NATS would create two consumers.
            (false, _) => "load/+".to_owned(),
        }
    }
}

fn name(index: usize) -> String {
    format!("load/{index}")
}
