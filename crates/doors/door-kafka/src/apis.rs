//! The table of the APIs that producers and consumers use. Each API has a file.

// The cluster.
pub(crate) mod api_versions;
pub mod metadata;

// Producing.
mod init_producer_id;
mod produce;

// Transactions.
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod end_txn;
mod txn_offset_commit;

// Fetching.
mod fetch;
mod list_offsets;
mod offset_for_leader_epoch;

// Groups.
mod consumer_group_heartbeat;
mod find_coordinator;
mod heartbeat;
mod join_group;
mod leave_group;
mod offset_commit;
mod offset_fetch;
mod sync_group;

// Share groups.
mod share_acknowledge;
mod share_fetch;
mod share_group_heartbeat;

// Logins.
mod sasl_authenticate;
mod sasl_handshake;

use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::{BoxFuture, ready};
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::SegmentedBuf;
use listener::Budget;

pub(crate) use self::sasl_authenticate::start_raw_sasl;
use crate::KafkaDoor;
use crate::codec::{self, Frame, HeaderPrefix};
use crate::error::CloseReason;
use crate::session::Session;

/// The requests and responses that the table names.
mod messages {
    pub(super) use kafka_protocol::messages::*;

    pub(super) use super::fetch::FetchResponseWithBatches;
    pub(super) use super::produce::{AnyProduceRequest, AnyProduceResponse};
    pub(super) use crate::share::messages::*;
}

/// The future that handles a decoded request. The handler starts when the future is first polled.
pub type Job = BoxFuture<'static, Outcome>;
/// The encoded response, if the request has one.
pub type Outcome = Result<Option<SegmentedBuf>, CloseReason>;

/// The APIs that a door serves and advertises.
#[derive(Debug, Clone, Copy)]
pub struct ApiTable {
    admin: &'static [Api],
}

/// A row of the table, which [`served!`](crate::served) builds.
#[derive(Debug)]
pub struct Api {
    pub key: i16,
    pub name: &'static str,
    pub versions: RangeInclusive<i16>,
    pub start: for<'a> fn(EncodedRequest<'a>) -> BoxFuture<'a, Result<Job, CloseReason>>,
    pub decodes: fn(&Bytes, i16) -> bool,
}

/// A request that has passed the connection's login check, but has not been decoded yet.
#[derive(Debug)]
pub struct EncodedRequest<'a> {
    pub budget: &'a Budget,
    pub session: &'a Arc<Session>,
    pub prefix: HeaderPrefix,
    pub frame: Frame,
}

/// The result of a handler in a uniform type. A handler returns either its plain response, or a `Result` if it may omit
/// the response or close the connection.
#[derive(Debug)]
pub struct Reply<R>(pub Result<Option<R>, CloseReason>);

/// Builds rows of the API table. The macro expects `ApiKey` and the request and response types in the caller's module
/// `messages`.
#[macro_export]
macro_rules! served {
    ($($key:ident $versions:expr => $module:ident($request:ident) -> $response:ident,)*) => {
        &[$($crate::apis::Api {
            key: messages::ApiKey::$key as i16,
            name: stringify!($key),
            versions: $versions,
            start: |$crate::apis::EncodedRequest { budget, session, prefix, mut frame }| Box::pin(async move {
                let decoded = frame.decode::<messages::$request>(stringify!($key), prefix.version, budget).await?;
                let cx = session.context(prefix.version, decoded.header.client_id.as_deref().unwrap_or_default());
                let request = decoded.request;
                let memory = frame.memory;
                let job: $crate::apis::Job = Box::pin(async move {
                    let reply = $crate::apis::Reply::<messages::$response>::from($module::handle(&cx, request).await);
                    drop(memory);
                    reply.0?.map(|it| $crate::codec::encode(&it, prefix.version, prefix.correlation_id)).transpose()
                });
                Ok(job)
            }),
            decodes: |frame, version| $crate::codec::decode::<messages::$request>(frame, version, $crate::limits::REQUEST_FIELDS_MAX).is_ok(),
        },)*]
    };
}

static DATA_APIS: &[Api] = served! {
    // The cluster.
    ApiVersions 0..=4 => api_versions(ApiVersionsRequest) -> ApiVersionsResponse,
    Metadata 0..=13 => metadata(MetadataRequest) -> MetadataResponse,

    // Producing.
    Produce 0..=12 => produce(AnyProduceRequest) -> AnyProduceResponse,
    InitProducerId 0..=5 => init_producer_id(InitProducerIdRequest) -> InitProducerIdResponse,

    // Transactions.
    AddPartitionsToTxn 0..=3 => add_partitions_to_txn(AddPartitionsToTxnRequest) -> AddPartitionsToTxnResponse,
    AddOffsetsToTxn 0..=4 => add_offsets_to_txn(AddOffsetsToTxnRequest) -> AddOffsetsToTxnResponse,
    TxnOffsetCommit 0..=5 => txn_offset_commit(TxnOffsetCommitRequest) -> TxnOffsetCommitResponse,
    EndTxn 0..=5 => end_txn(EndTxnRequest) -> EndTxnResponse,

    // Fetching.
    Fetch 4..=17 => fetch(FetchRequest) -> FetchResponseWithBatches,
    ListOffsets 1..=10 => list_offsets(ListOffsetsRequest) -> ListOffsetsResponse,
    OffsetForLeaderEpoch 2..=4 => offset_for_leader_epoch(OffsetForLeaderEpochRequest) -> OffsetForLeaderEpochResponse,

    // Groups.
    FindCoordinator 0..=5 => find_coordinator(FindCoordinatorRequest) -> FindCoordinatorResponse,
    JoinGroup 0..=9 => join_group(JoinGroupRequest) -> JoinGroupResponse,
    SyncGroup 0..=5 => sync_group(SyncGroupRequest) -> SyncGroupResponse,
    Heartbeat 0..=4 => heartbeat(HeartbeatRequest) -> HeartbeatResponse,
    LeaveGroup 0..=5 => leave_group(LeaveGroupRequest) -> LeaveGroupResponse,
    OffsetCommit 2..=9 => offset_commit(OffsetCommitRequest) -> OffsetCommitResponse,
    OffsetFetch 1..=9 => offset_fetch(OffsetFetchRequest) -> OffsetFetchResponse,
    ConsumerGroupHeartbeat 0..=1 => consumer_group_heartbeat(ConsumerGroupHeartbeatRequest) -> ConsumerGroupHeartbeatResponse,

    // Share groups.
    ShareGroupHeartbeat 1..=1 => share_group_heartbeat(ShareGroupHeartbeatRequest) -> ShareGroupHeartbeatResponse,
    ShareFetch 1..=2 => share_fetch(AnyShareFetchRequest) -> AnyShareFetchResponse,
    ShareAcknowledge 1..=2 => share_acknowledge(AnyShareAcknowledgeRequest) -> AnyShareAcknowledgeResponse,

    // Logins.
    SaslHandshake 0..=1 => sasl_handshake(SaslHandshakeRequest) -> SaslHandshakeResponse,
    SaslAuthenticate 0..=2 => sasl_authenticate(SaslAuthenticateRequest) -> SaslAuthenticateResponse,
};

/// Returns true if requests of this API may run at the same time as each other.
pub(crate) const fn overlaps(key: i16) -> bool {
    key == ApiKey::Produce as i16
}

/// Decodes a request, and returns the job that handles it. As in Kafka, an API or version that is not advertised closes
/// the connection, except that an unknown version of `ApiVersions` gets an error response.
pub(crate) async fn start(
    kafka: &KafkaDoor,
    session: &Arc<Session>,
    budget: &Budget,
    prefix: HeaderPrefix,
    frame: Frame,
) -> Result<Job, CloseReason> {
    let HeaderPrefix { key, version, .. } = prefix;
    let Some(api) = kafka.apis.find(prefix) else {
        if key != ApiKey::ApiVersions as i16 {
            return Err(CloseReason::Unsupported { key, version });
        }
        let response = codec::encode(&api_versions::unsupported(), 0, prefix.correlation_id)?;
        return Ok(Box::pin(ready(Ok(Some(response)))));
    };
    kafka.requests.add(api.name, version.unsigned_abs());
    session.admit(key).await?;
    let request = EncodedRequest {
        budget,
        session,
        prefix,
        frame,
    };
    let job = (api.start)(request).await?;
    Ok(session.while_logged_in(key, job))
}

impl ApiTable {
    /// Returns the APIs of this crate together with those for administration.
    pub const fn with_admin(admin: &'static [Api]) -> Self {
        Self { admin }
    }

    /// Returns true if a frame names an API and version in the table.
    pub fn is_served(self, frame: &[u8]) -> bool {
        HeaderPrefix::parse(frame).is_ok_and(|prefix| self.find(prefix).is_some())
    }

    /// Returns true if a frame holds a valid request. For the fuzz target.
    pub fn decodes(self, frame: &Bytes) -> bool {
        let Ok(prefix) = HeaderPrefix::parse(frame) else {
            return false;
        };
        self.find(prefix)
            .is_some_and(|api| (api.decodes)(frame, prefix.version))
    }

    fn find(self, prefix: HeaderPrefix) -> Option<&'static Api> {
        let api = self.all().find(|api| api.key == prefix.key)?;
        api.versions.contains(&prefix.version).then_some(api)
    }

    fn all(self) -> impl Iterator<Item = &'static Api> {
        DATA_APIS.iter().chain(self.admin)
    }
}

impl<R> From<R> for Reply<R> {
    fn from(response: R) -> Self {
        Self(Ok(Some(response)))
    }
}

impl<R> From<Result<Option<R>, CloseReason>> for Reply<R> {
    fn from(result: Result<Option<R>, CloseReason>) -> Self {
        Self(result)
    }
}
