//! The Kafka protocol as a listener's service.

use std::sync::Arc;
use std::time::Duration;

use door::{Door, RequestCounter};
use listener::{Connection, LimitError, Service, Stream};
use tokio::io::AsyncWriteExt as _;
use tokio::sync::Semaphore;

use crate::{ApiTable, ConfiguredHosts, connection};

/// The time for which a refused client may keep its connection.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of large requests that may allocate their whole buffer before their bytes have arrived. There are
/// two reasons for the limit: the budget counts only received bytes, and a preallocated buffer cannot reuse the memory
/// that evicting another request frees.
const PREALLOCATIONS_MAX: usize = 8;

/// The state that all Kafka ports of a node share.
#[derive(Debug, Clone)]
pub struct KafkaDoor {
    pub(crate) door: Door,
    pub(crate) apis: ApiTable,
    pub(crate) own_host: Arc<ConfiguredHosts>,
    pub(crate) requests: Arc<RequestCounter>,
    pub(crate) preallocations: Arc<Semaphore>,
}

/// The port on which a connection arrived. It selects the addresses that the client is given.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Port {
    /// The client port, which also serves HTTP and gRPC.
    Main,
    /// An extra port that was opened with `--kafka`, by its index among those ports.
    Extra(usize),
}

#[derive(Debug)]
pub struct KafkaService {
    pub(crate) kafka: KafkaDoor,
    pub(crate) port: Port,
}

impl KafkaDoor {
    pub fn new(door: Door, apis: ApiTable) -> Self {
        let help = "Requests of the Kafka protocol that have arrived";
        let requests = door.register_counter("kafka_requests", help, ["api", "version"]);
        Self {
            door,
            apis,
            own_host: Arc::default(),
            requests,
            preallocations: Arc::new(Semaphore::new(PREALLOCATIONS_MAX)),
        }
    }

    #[must_use]
    pub fn with_own_host(mut self, own_host: ConfiguredHosts) -> Self {
        self.own_host = Arc::new(own_host);
        self
    }

    pub fn service(&self, port: Port) -> Arc<KafkaService> {
        let kafka = self.clone();
        Arc::new(KafkaService { kafka, port })
    }
}

impl Service for KafkaService {
    fn serve(self: Arc<Self>, stream: Stream, connection: Connection) -> impl Future<Output = ()> {
        // Boxed, so that the tasks of other protocols on the same port stay small.
        Box::pin(connection::serve(self, stream, connection))
    }

    /// Closes the connection. The reason is logged but not sent, because the protocol has no connection-level error.
    async fn refuse(self: Arc<Self>, mut stream: Stream, connection: Connection, why: LimitError) {
        let why = match why {
            LimitError::PlainText => {
                "this node takes encrypted connections only; set security.protocol to SSL or SASL_SSL".to_owned()
            }
            other => other.to_string(),
        };
        tracing::warn!(client = %connection.client, %why, "refused a Kafka connection");
        let _ = tokio::time::timeout(REFUSAL_TIMEOUT, stream.shutdown()).await;
    }
}
