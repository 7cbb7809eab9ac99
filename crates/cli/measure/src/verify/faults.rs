//! Faults in a cluster that `hark local` made: one node after the other is killed, paused or restarted.
//!
//! The next fault waits until the cluster is whole again. However a run ends, all nodes run afterwards.

use std::path::PathBuf;
use std::time::Duration;

use analysis::event::Event;
use clap::ValueEnum;
use hark_client::url::UrlText;
use hark_client::{Client, Request};
use harness::Signal;
use http_api::TopicAnswer;
use model::NodeId;
use serde::Serialize;
use terminal::context::SERVER_DEFAULT;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use tokio::time::{Instant, sleep};

use super::outages::millis;
use super::run::Run;
use local::forming;
use local::{LocalCluster, LocalNode};

/// How long the cluster has to be whole again.
const WHOLE_WITHIN: Duration = Duration::from_secs(60);
/// How long a node has to end after it was asked to.
const END_WITHIN: Duration = Duration::from_secs(20);
/// How often it is looked whether that is so.
const LOOK: Duration = Duration::from_millis(50);
/// A killed node stays down, and a paused one silent, for up to this many milliseconds.
const AWAY_MILLIS_MAX: u64 = 8_000;

/// What is done to a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub(super) enum Fault {
    /// Kill a node (SIGKILL), and restart it after a while.
    Kill,
    /// Pause a node (SIGSTOP) for a while.
    Pause,
    /// Stop a node (SIGTERM), and restart it at once.
    Restart,
}

impl Fault {
    /// What was done, before the name of a node.
    pub(super) const fn done(self) -> &'static str {
        match self {
            Self::Kill => "killed",
            Self::Pause => "paused",
            Self::Restart => "restarted",
        }
    }
}

/// A fault that happened.
#[derive(Debug, Clone, Serialize)]
pub(super) struct Injected {
    /// Since the run began.
    #[serde(serialize_with = "millis", rename = "at_ms")]
    pub at: Duration,
    pub fault: Fault,
    pub node: u16,
    /// Longest time that a writer waited for an acknowledgement because of it.
    #[serde(serialize_with = "millis", rename = "longest_outage_ms")]
    pub outage: Duration,
    /// How long it took until the cluster was whole again, the time that the node was away included.
    #[serde(serialize_with = "millis", rename = "whole_after_ms")]
    pub whole_after: Duration,
}

/// Which faults there will be: the same for the same seed.
#[derive(Debug)]
pub(super) struct Plan {
    pub dir: PathBuf,
    pub faults: Vec<Fault>,
    pub every: Duration,
    pub seed: u64,
}

/// Brings a node back when it goes out of scope: also when the run is interrupted or fails.
struct Unavailable<'a> {
    plan: &'a Plan,
    node: NodeId,
    fault: Fault,
    is_back: bool,
}

impl Plan {
    /// The nodes of the local cluster, if all of them run and no other server was named.
    pub(super) fn servers(&self, named: &UrlText) -> Outcome<String> {
        let refused = |why: String| Failure::new(Exit::Refused, format!("--faults: {why}"));
        let only = "only nodes that `hark local` has started are killed, paused or restarted";
        let roster = LocalCluster::open(&self.dir).map_err(|failure| {
            Failure::new(failure.exit, format!("--faults: {only}; {failure}"))
        })?;
        let nodes: Vec<String> = roster.nodes().map(|node| node.http.to_string()).collect();
        let address = |server: &str| {
            let server = server.trim().trim_end_matches('/');
            server.strip_prefix("http://").unwrap_or(server).to_owned()
        };
        let named = named.to_string();
        let mut named = named.split(',').map(address);
        let usual = address(SERVER_DEFAULT);
        if let Some(other) = named.find(|server| *server != usual && !nodes.contains(server)) {
            return Err(refused(format!(
                "{other} is no node of the local cluster in {}, and {only}",
                self.dir.display()
            )));
        }
        if let Some(node) = roster.nodes().find(|node| !node.is_running()) {
            return Err(refused(format!(
                "node {} does not run; start it with `{}`",
                node.id(),
                roster.command("up")
            )));
        }
        Ok(nodes.join(","))
    }

    /// Does one thing after the other until the writers stop.
    pub(super) async fn run(&self, run: &Run, client: &Client) -> Outcome {
        for step in 0.. {
            // Writers shall still be there when it happens, and for a while after it.
            if Instant::now() + 2 * self.every >= run.traffic.ends.get() {
                break;
            }
            sleep(self.every).await;
            self.inject(step, run, client).await?;
        }
        Ok(())
    }

    async fn inject(&self, step: u64, run: &Run, client: &Client) -> Outcome {
        let roster = LocalCluster::open(&self.dir)?;
        let nodes: Vec<NodeId> = roster.nodes().map(LocalNode::id).collect();
        let (fault, node, away) = self.choose(step, &nodes);
        let begun = Instant::now();
        run.state.borrow_mut().faults.push(Injected {
            at: run.elapsed(),
            fault,
            node: node.0,
            outage: Duration::ZERO,
            whole_after: Duration::ZERO,
        });
        run.tell(&Event::Fault {
            at: run.traffic.now(),
            what: format!("{} node {}", fault.done(), node.0),
        });
        let mut gone = Unavailable {
            plan: self,
            node,
            fault,
            is_back: false,
        };
        let target = roster.node(node)?;
        match fault {
            Fault::Kill => {
                target.signal(Signal::KILL)?;
                sleep(away).await;
            }
            Fault::Pause => {
                target.signal(Signal::STOP)?;
                sleep(away).await;
            }
            Fault::Restart => {
                target.signal(Signal::TERM)?;
                until_ended(target).await?;
            }
        }
        gone.bring_back()?;
        self.until_whole(run, client).await?;
        if let Some(injected) = run.state.borrow_mut().faults.last_mut() {
            injected.whole_after = begun.elapsed();
        }
        Ok(())
    }

    /// What to do, to which node, and for how long.
    fn choose(&self, step: u64, nodes: &[NodeId]) -> (Fault, NodeId, Duration) {
        let count = nodes.len().max(1) as u64;
        // Every node has its turn before one comes again; each round begins elsewhere.
        let turn = step % count + self.draw(step / count, "node") % count;
        let node = nodes.get((turn % count) as usize).copied();
        let kinds = self.faults.len().max(1) as u64;
        let fault = self.faults.get((self.draw(step, "fault") % kinds) as usize);
        let away = self.draw(step, "away") % AWAY_MILLIS_MAX;
        (
            fault.copied().unwrap_or(Fault::Restart),
            node.unwrap_or(NodeId(0)),
            Duration::from_millis(away),
        )
    }

    /// A number that looks random, and is the same for the same seed.
    fn draw(&self, step: u64, what: &str) -> u64 {
        let mut bytes = self.seed.to_le_bytes().to_vec();
        bytes.extend(step.to_le_bytes());
        bytes.extend(what.as_bytes());
        u64::from(wire::murmur2(&bytes).cast_unsigned())
    }

    /// Waits until all nodes are alive and as many vote as should, and all copies are in sync.
    async fn until_whole(&self, run: &Run, client: &Client) -> Outcome {
        let deadline = Instant::now() + WHOLE_WITHIN;
        forming::wait(&mut LocalCluster::open(&self.dir)?, WHOLE_WITHIN).await?;
        let request = Request::get(&["admin", "topics", run.traffic.topic.as_str()]);
        loop {
            let topic = client.ask::<TopicAnswer>(&request).await;
            let lack = match &topic {
                Ok(topic) => lack(topic),
                Err(error) => Some(error.to_string()),
            };
            let Some(lack) = lack else {
                return Ok(());
            };
            if Instant::now() >= deadline {
                return Err(Failure::new(
                    Exit::Timeout,
                    format!("the cluster was not whole again within {WHOLE_WITHIN:?}: {lack}"),
                ));
            }
            sleep(LOOK).await;
        }
    }
}

/// The partition that lacks a leader or a copy in sync, if there is one.
fn lack(topic: &TopicAnswer) -> Option<String> {
    let mut partitions = topic.partitions.iter();
    let lacking = partitions.find(|it| it.leader.is_none() || it.isr.len() < it.replicas.len())?;
    Some(format!(
        "partition {} has {} of {} copies in sync",
        lacking.partition,
        lacking.isr.len(),
        lacking.replicas.len()
    ))
}

async fn until_ended(node: &LocalNode) -> Outcome {
    let begun = Instant::now();
    while node.is_running() {
        if begun.elapsed() >= END_WITHIN {
            let why = format!("node {} has not stopped within {END_WITHIN:?}", node.id());
            return Err(Failure::new(Exit::Timeout, why));
        }
        sleep(LOOK).await;
    }
    Ok(())
}

impl Unavailable<'_> {
    /// Lets the node go on, or starts it again.
    fn bring_back(&mut self) -> Outcome {
        if std::mem::replace(&mut self.is_back, true) {
            return Ok(());
        }
        let mut roster = LocalCluster::open(&self.plan.dir)?;
        let node = roster.node(self.node)?;
        if self.fault == Fault::Pause {
            return node.signal(Signal::CONT);
        }
        // It has ended already, unless the run was interrupted just now.
        if !node.wait_for_exit(END_WITHIN) {
            node.signal(Signal::KILL)?;
            node.wait_for_exit(END_WITHIN);
        }
        roster.start(self.node)
    }
}

impl Drop for Unavailable<'_> {
    fn drop(&mut self) {
        if let Err(failure) = self.bring_back() {
            note(&format!(
                "hark: node {} could not be brought back: {failure}",
                self.node
            ));
        }
    }
}
