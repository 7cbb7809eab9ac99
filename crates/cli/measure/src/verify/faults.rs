//! Injects faults into a `hark local` cluster by killing, pausing or restarting one node at a time.
//!
//! Each fault waits for the cluster to recover from the previous one. All nodes are left running, even if the run fails
//! or is interrupted.

use std::path::PathBuf;
use std::time::Duration;

use analysis::event::Event;
use hark_client::url::UrlText;
use hark_client::{Client, Request};
use harness::Signal;
use http_api::TopicAnswer;
use local::{LocalCluster, LocalNode, forming};
use model::NodeId;
use terminal::context::SERVER_DEFAULT;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use tokio::time::{Instant, sleep};
use traffic::verify::run::{Fault, InjectedFault, Run};

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const EXIT_TIMEOUT: Duration = Duration::from_secs(20);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Maximum time that a node stays killed or paused.
const AWAY_MILLIS_MAX: u64 = 8_000;

/// A fault schedule, determined by the seed.
#[derive(Debug)]
pub(super) struct Plan {
    pub dir: PathBuf,
    pub faults: Vec<Fault>,
    pub every: Duration,
    pub seed: u64,
}

/// A guard that resumes or restarts a node on drop, so that an interrupted or failed run does not leave it down.
struct RestoreGuard<'a> {
    plan: &'a Plan,
    node: NodeId,
    fault: Fault,
    is_back: bool,
}

impl Plan {
    /// Returns the local cluster's addresses. Fails if a node is not running or `--server` names another cluster.
    pub(super) fn servers(&self, named: &UrlText) -> Outcome<String> {
        let refused = |why: String| Failure::refused(format!("--faults: {why}"));
        let only = "only nodes that `hark local` has started are killed, paused or restarted";
        let cluster = LocalCluster::open(&self.dir).map_err(|failure| {
            Failure::new(failure.exit, format!("--faults: {only}; {failure}"))
        })?;
        let nodes: Vec<String> = cluster.nodes().map(|node| node.http.to_string()).collect();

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

        if let Some(node) = cluster.nodes().find(|node| !node.is_running()) {
            return Err(refused(format!(
                "node {} does not run; start it with `{}`",
                node.id(),
                cluster.command("up")
            )));
        }
        Ok(nodes.join(","))
    }

    /// Injects one fault after another. Stops when the writers have less than twice `every` left.
    pub(super) async fn run(&self, run: &Run, client: &Client) -> Outcome {
        for step in 0.. {
            // Writers must still be active during the fault and for a while after it.
            if Instant::now() + 2 * self.every >= run.traffic.ends.get() {
                break;
            }
            sleep(self.every).await;
            self.inject(step, run, client).await?;
        }
        Ok(())
    }

    async fn inject(&self, step: u64, run: &Run, client: &Client) -> Outcome {
        let cluster = LocalCluster::open(&self.dir)?;
        let nodes: Vec<NodeId> = cluster.nodes().map(LocalNode::id).collect();
        let (fault, node, away) = self.choose(step, &nodes);

        let begun = Instant::now();
        run.state.borrow_mut().faults.push(InjectedFault {
            at: run.elapsed(),
            fault,
            node: node.0,
            outage: Duration::ZERO,
            whole_after: Duration::ZERO,
        });
        run.emit(&Event::Fault {
            at: run.traffic.now(),
            what: format!("{} node {}", fault.done(), node.0),
        });

        let mut guard = RestoreGuard {
            plan: self,
            node,
            fault,
            is_back: false,
        };
        let target = cluster.node(node)?;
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

        guard.bring_back()?;
        self.until_recovered(run, client).await?;
        if let Some(injected) = run.state.borrow_mut().faults.last_mut() {
            injected.whole_after = begun.elapsed();
        }
        Ok(())
    }

    fn choose(&self, step: u64, nodes: &[NodeId]) -> (Fault, NodeId, Duration) {
        let count = nodes.len().max(1) as u64;
        // Steps are grouped into rounds of `count`. Each round hits every node once, starting at a random node.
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

    /// Hashes the seed, step and purpose to a pseudo-random number.
    fn draw(&self, step: u64, what: &str) -> u64 {
        let mut bytes = self.seed.to_le_bytes().to_vec();
        bytes.extend(step.to_le_bytes());
        bytes.extend(what.as_bytes());
        u64::from(wire::murmur2(&bytes).cast_unsigned())
    }

    /// Waits until all nodes are alive, the voter set is complete and all replicas are in sync.
    async fn until_recovered(&self, run: &Run, client: &Client) -> Outcome {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        forming::wait(&mut LocalCluster::open(&self.dir)?, RECOVERY_TIMEOUT).await?;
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
                return Err(Failure::timeout(format!(
                    "the cluster did not recover within {RECOVERY_TIMEOUT:?}: {lack}; see the nodes' logs below {}",
                    self.dir.display()
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Describes the first partition that is leaderless or under-replicated.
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
        if begun.elapsed() >= EXIT_TIMEOUT {
            let why = format!("node {} has not stopped within {EXIT_TIMEOUT:?}", node.id());
            return Err(Failure::timeout(why));
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

impl RestoreGuard<'_> {
    /// Resumes or restarts the node. Idempotent.
    fn bring_back(&mut self) -> Outcome {
        if std::mem::replace(&mut self.is_back, true) {
            return Ok(());
        }
        let mut cluster = LocalCluster::open(&self.plan.dir)?;
        let node = cluster.node(self.node)?;
        if self.fault == Fault::Pause {
            return node.signal(Signal::CONT);
        }
        // The fault has already signalled the node, but after an interrupt the node may still be shutting down.
        node.kill_after(EXIT_TIMEOUT)?;
        cluster.start(self.node)
    }
}

impl Drop for RestoreGuard<'_> {
    fn drop(&mut self) {
        if let Err(failure) = self.bring_back() {
            note(&format!(
                "hark: node {} could not be brought back: {failure}",
                self.node
            ));
        }
    }
}
