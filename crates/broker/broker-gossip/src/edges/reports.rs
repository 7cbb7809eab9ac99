//! An edge node reports its number of unsent messages to the hubs. Each hub remembers that number, and when it last saw the
//! edge node.

use std::sync::Arc;
use std::time::Duration;

use broker_api::EdgeReport;
use broker_partitions::revision::every;
use model::NodeId;
use sorted::SortedMap;
use tasks::join_all;
use tokio::time::Instant;

use crate::Gossip;
use crate::rpc::{RESPONSE_TIMEOUT, Request, Response};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The minimum interval between reports over one connection. It does not apply to the report that the backlog is empty.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const SAVE_INTERVAL: Duration = Duration::from_secs(30);

/// The last report that this edge node has delivered to a hub.
#[derive(Debug, Clone, Copy)]
struct SentReport {
    connection: u64,
    unsent_messages: u64,
    at: Instant,
}

impl Gossip {
    pub async fn exchange_edge_reports(self: Arc<Self>) {
        if self.is_edge {
            self.send_reports().await;
        } else {
            self.keep_reports().await;
        }
    }

    /// Returns when an edge node was last seen, and how many messages it had not sent. `edge` may be this node.
    pub fn edge_report(&self, edge: NodeId) -> Option<EdgeReport> {
        if edge != self.node.id() {
            return self.edges.reports.lock().get(&edge).copied();
        }
        self.is_edge.then(|| EdgeReport {
            last_seen: self.node.time(),
            unsent_messages: self.unsent_messages(),
        })
    }

    pub(crate) fn handle_unsent(&self, edge: NodeId, unsent_messages: u64) {
        let report = EdgeReport {
            last_seen: self.node.time(),
            unsent_messages,
        };
        self.edges.reports.lock().insert(edge, report);
    }

    async fn send_reports(&self) {
        let mut ticks = every(CHECK_INTERVAL);
        let mut sent = SortedMap::<NodeId, SentReport>::new();
        loop {
            ticks.tick().await;
            let unsent_messages = self.unsent_messages();
            let reports = self.node.live_hubs().into_iter().filter_map(|hub| {
                let connection = self.node.cluster.connection_count(hub);
                let last = sent.get(&hub).filter(|it| it.connection == connection);
                let is_due = last.is_none_or(|last| {
                    last.unsent_messages != unsent_messages
                        && (unsent_messages == 0 || last.at.elapsed() >= REPORT_INTERVAL)
                });
                is_due.then(|| self.report_unsent(hub, connection, unsent_messages))
            });
            let received = join_all(reports).await;
            sent.extend(received.into_iter().flatten());
        }
    }

    async fn report_unsent(
        &self,
        hub: NodeId,
        connection: u64,
        messages: u64,
    ) -> Option<(NodeId, SentReport)> {
        let request = Request::ReportUnsent { messages };
        let response = self.remote.request(hub, 0, request, RESPONSE_TIMEOUT).await;
        let sent = SentReport {
            connection,
            unsent_messages: messages,
            at: Instant::now(),
        };
        matches!(response, Ok(Response::Done)).then_some((hub, sent))
    }

    async fn keep_reports(&self) {
        let metadata = &self.node.metadata;
        // The reports are used only in listings, so a failure to load them is not fatal.
        let saved = metadata.run(|db| db.edge_reports()).await;
        let mut saved = saved.unwrap_or_default();
        for (edge, report) in &saved {
            self.edges.reports.lock().entry(*edge).or_insert(*report);
        }
        let mut ticks = every(CHECK_INTERVAL);
        let mut save_at = Instant::now();
        loop {
            ticks.tick().await;
            let reports = self.note_connected_edges();
            if reports != saved && save_at <= Instant::now() {
                saved.clone_from(&reports);
                save_at = Instant::now() + SAVE_INTERVAL;
                if let Err(error) = metadata.run(move |db| db.save_edge_reports(&reports)).await {
                    tracing::debug!(%error, "could not save the reports of edge nodes");
                }
            }
        }
    }

    /// Updates the times at which the edge nodes were last seen, and returns all reports.
    fn note_connected_edges(&self) -> Vec<(NodeId, EdgeReport)> {
        let catalog = self.node.catalog();
        let now = self.node.time();
        let mut reports = self.edges.reports.lock();
        reports.retain(|edge, _| !catalog.is_removed(*edge));
        let connected = reports.iter_mut().filter(|it| self.node.is_up(*it.0));
        for (edge, report) in connected {
            report.last_seen = now.before(self.node.cluster.edge_silence(*edge));
        }
        reports.iter().map(|(edge, it)| (*edge, *it)).collect()
    }
}
