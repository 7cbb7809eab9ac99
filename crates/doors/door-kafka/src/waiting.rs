//! The door of a node that has not joined a cluster yet.
//!
//! The protocol has no error for this state. So Metadata lists no broker, and reports `LEADER_NOT_AVAILABLE` for each
//! topic, which clients retry.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::SegmentedBuf;
use listener::{Connection, Service, Stream, UNCOUNTED_BYTES};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::SetOnce;
use tokio::time::timeout;

use crate::apis::{ApiTable, api_versions};
use crate::codec::{HeaderPrefix, decode, encode};

/// The maximum lifetime of a connection. It is short, so that silent clients cannot occupy all connection slots.
const LIFETIME: Duration = Duration::from_secs(2);
const FIELDS_MAX: usize = 1024;

/// The door of a node that has not joined a cluster yet. It answers ApiVersions and Metadata, and closes the connection
/// at any other request.
#[derive(Debug)]
pub struct NotReadyService {
    apis: ApiTable,
    closed: SetOnce<()>,
}

impl NotReadyService {
    pub fn new(apis: ApiTable) -> Self {
        Self {
            apis,
            closed: SetOnce::new(),
        }
    }

    /// Ends all connections, so that their clients reconnect to the real door.
    pub fn close(&self) {
        let _ = self.closed.set(());
    }

    async fn answer(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) {
        let requests = async { while exchange(self.apis, stream).await.is_some() {} };
        tokio::select! {
            _ = self.closed.wait() => {}
            _ = timeout(LIFETIME, requests) => {}
        }
    }
}

impl Service for NotReadyService {
    async fn serve(self: Arc<Self>, mut stream: Stream, _connection: Connection) {
        self.answer(&mut stream).await;
    }

    fn lifetime_max(&self) -> Option<Duration> {
        Some(LIFETIME)
    }
}

/// Answers one request. Returns `None` if the connection must end.
async fn exchange(
    apis: ApiTable,
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
) -> Option<()> {
    let length = usize::try_from(stream.read_i32().await.ok()?).ok();
    let mut frame = vec![0; length.filter(|length| *length <= UNCOUNTED_BYTES)?];
    stream.read_exact(&mut frame).await.ok()?;
    let mut response = respond(apis, &frame.into())?;
    stream.write_all_buf(&mut response).await.ok()?;
    stream.flush().await.ok()
}

fn respond(apis: ApiTable, frame: &Bytes) -> Option<SegmentedBuf> {
    let HeaderPrefix {
        key,
        version,
        correlation_id,
    } = HeaderPrefix::parse(frame).ok()?;
    let encoded = match (ApiKey::try_from(key).ok()?, apis.is_served(frame)) {
        (ApiKey::ApiVersions, false) => encode(&api_versions::unsupported(), 0, correlation_id),
        (ApiKey::ApiVersions, true) => {
            let request = decode(frame, version, FIELDS_MAX).ok()?.request;
            let response = api_versions::respond(apis, version, request);
            encode(&response, version, correlation_id)
        }
        (ApiKey::Metadata, true) => {
            let request = decode(frame, version, FIELDS_MAX).ok()?.request;
            encode(&without_leaders(request), version, correlation_id)
        }
        _ => return None,
    };
    encoded.ok()
}

fn without_leaders(request: MetadataRequest) -> MetadataResponse {
    let topics = request.topics.into_iter().flatten().map(|topic| {
        MetadataResponseTopic::default()
            .with_name(topic.name)
            .with_topic_id(topic.topic_id)
            .with_error_code(ResponseError::LeaderNotAvailable.code())
    });
    MetadataResponse::default().with_topics(topics.collect())
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn connections_end_as_soon_as_the_waiting_service_closes() {
        let service = NotReadyService::new(ApiTable::with_admin(&[]));
        let (mut stream, _client) = tokio::io::duplex(64);
        let began = Instant::now();
        let opens_after = LIFETIME / 4;
        let open = async {
            sleep(opens_after).await;
            service.close();
        };
        tokio::join!(service.answer(&mut stream), open);
        assert_eq!(began.elapsed(), opens_after);
    }
}
