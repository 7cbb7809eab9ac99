//! Sends the details of a connection to its coordinator, and fetches them from there for operators. A node that runs
//! release 0.3.0 neither receives nor reports these details.

use std::time::Duration;

use broker_coordinator::LOCAL_PARTITION;
use broker_remote::version::VERSION_OF_CONNECTION_INFO;
use model::{NodeId, PartitionIndex};
use mqtt::coordinator::Request;
use mqtt::presence::ConnectionInfo;
use mqtt::{ClientId, ConnectionId};

use crate::{Mqtt, SESSIONS, rpc};

const TIMEOUT: Duration = Duration::from_secs(2);

impl Mqtt {
    /// Returns what this node knows of the connection that a request is about.
    pub(crate) fn info_for(&self, request: &Request) -> Option<ConnectionInfo> {
        let connection = match request {
            Request::Connect(connect) => connect.connection,
            Request::Disconnect { connection, .. } => *connection,
            Request::Import {
                client, session, ..
            } => {
                let connection = session.header.connection;
                return Some(self.own_info(LOCAL_PARTITION, client, connection));
            }
            _ => return None,
        };
        Some(self.connections.get(connection)?.info())
    }

    pub(crate) fn knows_connection_info(&self, node: NodeId) -> bool {
        self.remote.supports(node, VERSION_OF_CONNECTION_INFO)
    }

    /// Asks a coordinator for the details of a connection. The result is empty if it does not reply soon.
    pub(crate) async fn connection_info(
        &self,
        index: PartitionIndex,
        client: &ClientId,
        connection: ConnectionId,
    ) -> ConnectionInfo {
        let at = (index != LOCAL_PARTITION)
            .then(|| SESSIONS.locate_partition(&self.node.catalog(), index))
            .flatten();
        let Some(at) = at.filter(|it| it.node != self.node.id()) else {
            return self.own_info(index, client, connection);
        };
        if !self.knows_connection_info(at.node) || !self.node.cluster.has_majority() {
            return ConnectionInfo::default();
        }
        let request = rpc::Request::Inspect {
            coordinator: at.partition,
            client: client.clone(),
            node: connection.owner.node,
            boot: connection.owner.boot,
            number: connection.number,
        };
        match at.request(&self.remote, request, TIMEOUT).await {
            Ok(rpc::Response::Replied(info)) => ConnectionInfo::decode(&info).unwrap_or_default(),
            _ => ConnectionInfo::default(),
        }
    }

    pub(crate) fn own_info(
        &self,
        index: PartitionIndex,
        client: &str,
        connection: ConnectionId,
    ) -> ConnectionInfo {
        let coordinator = self.coordinators.get(index);
        let info = coordinator.map(|it| it.track(|it| it.presence.info_of(client, connection)));
        info.unwrap_or_default()
    }
}
