//! Sends heartbeats that keep this node's connections alive at their coordinators, and reconciles disagreements about
//! which connections are open.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use broker_coordinator::LOCAL_PARTITION;
use model::PartitionIndex;
use mqtt::coordinator::{HEARTBEAT_INTERVAL, Reply, Request, digest};
use tasks::join_all;
use tokio::time::{Instant, sleep};

use crate::registry::{ConnectionHandle, Eviction};
use crate::route::all_logs;
use crate::{Mqtt, SESSIONS};

/// The number of mismatches before this node reconciles its connections with a coordinator. A single mismatch is normal
/// while a client connects or disconnects.
const MISMATCHES_BEFORE_RECONCILING: u32 = 2;
/// The time without a majority after which clients are sent to other nodes. Their wills are due by then.
const CUT_OFF_TIMEOUT: Duration = Duration::from_secs(10);
/// The time without a heartbeat after which a coordinator may have reported this node's clients as lost.
const SILENCE_MAX: Duration = Duration::from_secs(8);

impl Mqtt {
    pub(crate) async fn send_heartbeats(&self) {
        let mut idle_at = Instant::now();
        while !self.is_in_use() {
            idle_at = Instant::now();
            sleep(HEARTBEAT_INTERVAL).await;
        }
        let heartbeats = all_logs().map(|index| self.send_heartbeats_to(index, idle_at));
        tokio::join!(biased; join_all(heartbeats), self.upload_after_outages());
    }

    /// Returns true once an MQTT client has connected to the cluster.
    pub(crate) fn is_in_use(&self) -> bool {
        SESSIONS.exists_in(&self.node.catalog()) || self.coordinators.has_local_log()
    }

    /// Sends heartbeats to the coordinator of one log. Each coordinator gets at least one, so that it learns that the
    /// node has restarted and ends the connections of the previous run. After that, a node without connections sends no
    /// more.
    async fn send_heartbeats_to(&self, index: PartitionIndex, idle_at: Instant) {
        let mut is_known_idle = index == LOCAL_PARTITION;
        let mut last_epoch = self.epoch_of(index);
        let mut mismatches = 0;
        let mut in_contact_at = Instant::now();
        let mut heard_at = idle_at;

        loop {
            let (open, _) = self.connections.known_to(index);
            if open.is_empty() || self.node.cluster.has_majority() {
                in_contact_at = Instant::now();
            } else if in_contact_at.elapsed() >= CUT_OFF_TIMEOUT {
                let dependent = open.iter().filter(|it| !it.is_local());
                dependent.for_each(|it| it.evict(Eviction::CutOff));
            }
            if !self.node.cluster.has_majority() {
                let unknown = open.iter().filter(|it| !it.is_uploaded.load(SeqCst));
                unknown.for_each(|it| it.began_alone.store(true, SeqCst));
            }

            // After a failover, send a heartbeat even without connections, because the new coordinator has not heard
            // from this node yet.
            let epoch = self.epoch_of(index);
            is_known_idle &= std::mem::replace(&mut last_epoch, epoch) == epoch;

            if !(open.is_empty() && is_known_idle) {
                is_known_idle = false;
                let owner = self.owner();
                let digest = digest(open.iter().map(|it| it.id.number));
                let request = Request::Heartbeat { owner, digest };
                let reply = self.call_once(index, request).await;

                if reply.is_ok()
                    && std::mem::replace(&mut heard_at, Instant::now()).elapsed() >= SILENCE_MAX
                {
                    // List the connections again, because clients may have connected since the heartbeat was sent.
                    let (open, _) = self.connections.known_to(index);
                    let local = open.iter().filter(|it| it.is_local());
                    local.for_each(|it| self.schedule_repeat(&it.client));
                }

                match reply {
                    Ok(Reply::Verdict(true)) => (is_known_idle, mismatches) = (open.is_empty(), 0),
                    Ok(_) => mismatches += 1,
                    Err(_) => {}
                }
            } else {
                heard_at = Instant::now();
            }

            if mismatches >= MISMATCHES_BEFORE_RECONCILING {
                mismatches = 0;
                self.reconcile(index).await;
            }
            sleep(HEARTBEAT_INTERVAL).await;
        }
    }

    async fn reconcile(&self, index: PartitionIndex) {
        let (handles, below) = self.connections.known_to(index);
        let mut open = Vec::from_iter(handles.iter().map(|it| it.id.number));
        // Also list the closed local connections whose disconnect has not been uploaded yet. Otherwise the cluster
        // would publish their wills, even if they disconnected cleanly.
        open.extend(self.mirror.closed_numbers());
        let is_established = |it: &Arc<ConnectionHandle>| it.is_established.load(SeqCst);
        let established = Vec::from_iter(handles.into_iter().filter(is_established));
        let owner = self.owner();
        let request = Request::Reconcile { owner, below, open };
        let Ok(Reply::Unknown(unknown)) = self.call_once(index, request).await else {
            return;
        };
        let is_unknown = |it: &&Arc<ConnectionHandle>| unknown.binary_search(&it.id.number).is_ok();
        for handle in established.iter().filter(is_unknown) {
            if handle.home == index {
                handle.evict(Eviction::Outdated);
            } else {
                self.mirror.mark(&handle.client, None);
            }
        }
    }
}
