//! The RPC services of a node, and the lanes that carry them.

use crate::numbered::numbered;

numbered! {
    /// An RPC service. Its number is sent in every request.
    pub enum Service {
        /// Returns a node's identity and the peers that it knows. Open to processes without a node id.
        Discover = 1,
        /// Admits a node to the cluster. Open to processes without a node id.
        Join = 2,
        /// Raft messages, and requests forwarded to the controller.
        Control = 3,
        /// Records and consumer groups.
        Broker = 4,
        /// Carries the full state exchanges of the membership protocol, and its messages when UDP is blocked.
        MemberSync = 5,
        /// An echo, handled by the connection itself.
        Ping = 6,
        /// The first hop of a relayed call, sent on that call's lane. Earlier releases reject it.
        Relay = 7,
        /// The second hop of a relayed call, sent on that call's lane. Earlier releases reject it.
        Passed = 8,
        /// The same as [`Self::Broker`], for large requests and responses. Release 0.3.0 rejects it.
        Bulk = 9,
    }
}

impl Service {
    pub const fn lane(self) -> Lane {
        match self {
            Self::Broker => Lane::Data,
            Self::Bulk => Lane::Bulk,
            Self::Discover
            | Self::Join
            | Self::Control
            | Self::MemberSync
            | Self::Ping
            | Self::Relay
            | Self::Passed => Lane::Control,
        }
    }

    pub const fn is_open_before_join(self) -> bool {
        matches!(self, Self::Discover | Self::Join | Self::Ping)
    }

    /// Returns whether an edge node may call the service. Such a service must authorize each request itself. The relay
    /// services are excluded, because a relay could claim any caller's identity.
    pub const fn is_open_to_edge_nodes(self) -> bool {
        match self {
            Self::Discover | Self::Join | Self::Control | Self::Broker | Self::Ping => true,
            Self::MemberSync | Self::Relay | Self::Passed | Self::Bulk => false,
        }
    }

    /// Returns whether the service may be called on `lane`. Pings and relayed calls may use any lane, and any service
    /// may use the callback lane.
    pub(crate) fn travels_on(self, lane: Lane) -> bool {
        matches!(self, Self::Ping | Self::Relay | Self::Passed)
            || [self.lane(), Lane::Callback].contains(&lane)
    }
}

numbered! {
    /// A traffic class with its own connection to each node, so that Raft heartbeats never queue behind megabytes of
    /// records.
    pub enum Lane {
        /// Small, latency-sensitive messages.
        Control = 0,
        /// Records and consumer groups.
        Data = 1,
        /// The lane for all calls to an edge node. The edge node dials the connection, and the client and server roles
        /// are swapped after the handshake.
        Callback = 2,
        /// Large transfers of records between hubs. They have their own lane, so that small transfers do not queue behind
        /// them.
        Bulk = 3,
    }
}

/// The service that a call addresses, and the lane that carries the call.
#[derive(Debug, Clone, Copy)]
pub struct ServiceLane {
    pub lane: Lane,
    pub service: Service,
}

impl From<Service> for ServiceLane {
    /// Chooses the service's usual lane.
    fn from(service: Service) -> Self {
        Self {
            lane: service.lane(),
            service,
        }
    }
}
