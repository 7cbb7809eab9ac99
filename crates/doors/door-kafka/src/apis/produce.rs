//! Produce, versions 3 to 12. From version 12 on, a batch implicitly adds its partition to its transaction (KIP-890).
//!
//! Versions 0 to 2 are advertised although they are not supported, because older releases of librdkafka compress only
//! if version 0 is advertised. In a request of these versions, every partition gets `UNSUPPORTED_VERSION`.
//!
//! Differences from Kafka:
//! - Every acknowledgement means that the batch is on disk. A partition below its minimum ISR size also refuses `acks=1`.
//! - A `timeout_ms` below one second is raised to one second. The broker gives up after ten seconds in any case.
//! - A node that does not lead a partition responds with `NOT_LEADER_OR_FOLLOWER` once per connection and leader epoch, and
//!   then forwards. With `acks=0` it forwards at once. The response never names the leader (KIP-951).
//! - A batch that was sent behind a refused one gets `NOT_LEADER_OR_FOLLOWER`, so that it cannot overtake the retry.
//! - A batch may be stored in another partition than the requested one: in a gossip topic, or if a change of the topic
//!   has removed the requested partition. The batch then has a derived producer id, and the response has a negative
//!   offset, which means unknown.
//! - A gossip topic refuses transactional batches. A batch without timestamps gets the time of its arrival.
//! - If a request names a partition twice, both batches are appended. Kafka drops the first.

mod any_version;
mod batch;
mod transaction;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use broker::{
    Acks, ChainAppend, Outage, PublishError, Receipt, Resource, TopicWriter, TransactionError,
};
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::produce_request::TopicProduceData;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, PartitionProduceResponse, TopicProduceResponse,
};
use kafka_protocol::messages::{ProduceResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use model::{ErrorCode, Offset, PartitionIndex};
use tokio::time::Instant;
use transactions::TransactionalId;
use wire::Batch;
use wire::batch::TimestampType;

pub(super) use self::any_version::{AnyProduceRequest, AnyProduceResponse};
use self::batch::{BatchRules, Rejection};
use crate::append_order::AppendTicket;
use crate::convert::topic_name;
use crate::error::{CloseReason, KafkaError};
use crate::session::Context;

const OLDEST_SERVED: i16 = 3;
const FIRST_WITH_STORAGE_ERROR: i16 = 4;
const FIRST_WITH_ZSTD: i16 = 7;
const FIRST_WITH_MESSAGES: i16 = 8;
/// The maximum number of batches of one request that are appended at the same time.
const APPENDS_IN_FLIGHT_MAX: usize = 256;
/// The maximum number of error messages in one response, which could otherwise be many times as large as its request.
const MESSAGES_MAX: usize = 2000;
const KEYLESS: &str = "Compacted topic cannot accept message without key";

type Writer<'a> = Result<TopicWriter<'a>, KafkaError>;

/// The state that the batches of one request share.
struct ProduceContext<'a> {
    cx: &'a Context,
    acks: Result<Acks, KafkaError>,
    replication_timeout: Duration,
    transactional_id: Option<TransactionalId>,
    /// Held while a batch is validated, so that a request uses at most one thread for decompression.
    checking: tokio::sync::Mutex<()>,
    messages_left: AtomicUsize,
}

/// One partition of a request.
struct PartitionEntry<'a> {
    index: i32,
    records: Bytes,
    /// The batch's place in the append order of its partition. `None` if the records are too short to be a batch.
    turn: Option<AppendTicket<'a>>,
}

pub(super) async fn handle(
    cx: &Context,
    AnyProduceRequest(request): AnyProduceRequest,
) -> Result<Option<AnyProduceResponse>, CloseReason> {
    // Take the append tickets before the first await, while requests are still in their order of arrival.
    let topics = request.topic_data.into_iter();
    let (names, entries): (Vec<_>, Vec<_>) = topics.map(|it| enqueue(cx, it)).unzip();

    let appends = ProduceContext {
        cx,
        acks: parse_acks(request.acks),
        replication_timeout: Duration::from_millis(request.timeout_ms.try_into().unwrap_or(0)),
        transactional_id: request.transactional_id.and_then(|it| it.parse().ok()),
        checking: tokio::sync::Mutex::default(),
        messages_left: AtomicUsize::new(MESSAGES_MAX),
    };
    let parsed: Vec<_> = names.iter().map(|it| parse_name(cx, it)).collect();
    let writers = writers(cx, &parsed).await;
    let counts: Vec<_> = entries.iter().map(Vec::len).collect();
    let mut rows = appends.run_all(&writers, entries).await.into_iter();

    if request.acks == 0 {
        // With `acks=0` the client gets no response, so closing the connection is the only way to make it refresh its
        // metadata after an error.
        return match rows.find(|row| row.error_code != 0) {
            Some(row) => Err(CloseReason::Refused(unacknowledged(&row))),
            None => Ok(None),
        };
    }

    let topics = names.into_iter().zip(counts).map(|(name, count)| {
        TopicProduceResponse::default()
            .with_name(name)
            .with_partition_responses(rows.by_ref().take(count).collect())
    });
    let response = ProduceResponse::default().with_responses(topics.collect());
    let pause = cx
        .session
        .throttle_time_ms(quota::Quota::BytesInPerSecond, 0);
    Ok(Some(AnyProduceResponse(
        response.with_throttle_time_ms(pause),
    )))
}

fn enqueue(cx: &Context, topic: TopicProduceData) -> (TopicName, Vec<PartitionEntry<'_>>) {
    let entries = topic.partition_data.into_iter().map(|partition| {
        let index = partition.index;
        let records = partition.records.unwrap_or_default();
        let order = &cx.session.appends;
        let turn = batch::mark(&records).map(|mark| order.enqueue(&topic.name, index, mark));
        PartitionEntry {
            index,
            records,
            turn,
        }
    });
    let entries = entries.collect();
    // Copied, because a slice would keep the request's frame alive until the response is sent.
    (TopicName(topic.name.as_str().to_owned().into()), entries)
}

fn parse_acks(acks: i16) -> Result<Acks, KafkaError> {
    match acks {
        0 => Ok(Acks::None),
        1 => Ok(Acks::Leader),
        // Map -1 (all) to `Acks::Usual`, because `Acks::All` would wait for every node of a gossip topic.
        -1 => Ok(Acks::Usual),
        _ => Err(fixed(
            ResponseError::InvalidRequiredAcks,
            "acks must be 0, 1 or -1",
        )),
    }
}

fn parse_name(cx: &Context, name: &str) -> Result<model::TopicName, KafkaError> {
    if cx.version < OLDEST_SERVED {
        let message = "Produce needs version 3 or later; upgrade the client";
        return Err(fixed(ResponseError::UnsupportedVersion, message));
    }
    topic_name(name).map_err(|error| {
        if name.parse::<model::TopicName>().is_ok() {
            error
        } else {
            // Kafka does not validate the name here, and only looks it up. So an invalid name is an unknown topic.
            KafkaError {
                code: ResponseError::UnknownTopicOrPartition,
                ..error
            }
        }
    })
}

async fn writers<'a>(
    cx: &'a Context,
    names: &'a [Result<model::TopicName, KafkaError>],
) -> Vec<Writer<'a>> {
    let valid = names.iter().flatten().collect();
    let mut found = cx.client().writers(valid).await.into_iter();
    let writers = names.iter().filter_map(|name| match name {
        Ok(_) => Some(found.next()?.map_err(KafkaError::from)),
        Err(error) => Some(Err(error.clone())),
    });
    writers.collect()
}

impl ProduceContext<'_> {
    /// Appends the batches concurrently, and returns the response entry of each partition, in request order.
    async fn run_all(
        &self,
        writers: &[Writer<'_>],
        entries: Vec<Vec<PartitionEntry<'_>>>,
    ) -> Vec<PartitionProduceResponse> {
        let mut rows = Vec::new();
        let mut running = stream::FuturesOrdered::new();
        for (writer, entries) in writers.iter().zip(entries) {
            for entry in entries {
                if running.len() == APPENDS_IN_FLIGHT_MAX {
                    rows.extend(running.next().await);
                }
                running.push_back(self.run(writer, entry));
            }
        }
        while let Some(row) = running.next().await {
            rows.push(row);
        }
        rows
    }

    async fn run(
        &self,
        writer: &Writer<'_>,
        entry: PartitionEntry<'_>,
    ) -> PartitionProduceResponse {
        let row = PartitionProduceResponse::default().with_index(entry.index);
        // A negative index becomes a partition number that is too large for any topic.
        let partition = PartitionIndex(entry.index.cast_unsigned());
        let checked = self.check(writer, partition, entry.records).await;
        let Some(mut turn) = entry.turn else {
            return self.refused(row, checked.err().unwrap_or_else(batch::missing));
        };

        turn.wait().await;
        let (writer, batch, acks) = match checked {
            Ok(checked) => checked,
            Err(rejection) => {
                turn.note_failure();
                return self.refused(row, rejection);
            }
        };

        let unknown = self.unknown_offset(&batch);
        let has_append_time = writer.timestamp_rules().uses_append_time
            || batch.header().timestamp_type == TimestampType::LogAppendTime;
        match self.append(writer, partition, batch, acks, &turn).await {
            Ok(Some(receipt)) => {
                let append_time = has_append_time.then(|| receipt.timestamp.as_millis());
                // The batch may have been stored in a different partition than the requested one, which the response
                // cannot express. In that case omit the offset, because in the requested partition it would refer to
                // another record.
                let offset = (receipt.partition == partition).then(|| receipt.offset.to_wire());
                row.with_base_offset(offset.unwrap_or(unknown))
                    .with_log_append_time_ms(append_time.unwrap_or(-1))
                    .with_log_start_offset(writer.log_start(partition).map_or(-1, Offset::to_wire))
            }
            Ok(None) => row,
            Err(error) => self.refused(row, error.into()),
        }
    }

    /// Returns the base offset that reports a batch's offsets as unknown. Most clients add each record's index to the
    /// base offset, so for them it must be low enough that every sum stays negative.
    fn unknown_offset(&self, batch: &Batch) -> i64 {
        if self
            .cx
            .session
            .knows_unknown_offsets
            .load(Ordering::Relaxed)
        {
            -1
        } else {
            -i64::from(batch.header().record_count)
        }
    }

    async fn check<'w, 'a>(
        &self,
        writer: &'w Writer<'a>,
        partition: PartitionIndex,
        records: Bytes,
    ) -> Result<(&'w TopicWriter<'a>, Batch, Acks), Rejection> {
        let writer = writer.as_ref().map_err(KafkaError::clone)?;
        let acks = self.acks.clone()?;
        writer
            .check(partition, records.len())
            .map_err(KafkaError::from)?;
        let _checking = self.checking.lock().await;
        let rules = BatchRules {
            allows_zstd: self.cx.version >= FIRST_WITH_ZSTD,
            needs_keys: writer.is_compacted(),
            keyless_max: self.messages_left.load(Ordering::Relaxed),
            timestamps: writer.timestamp_rules(),
            now: self.cx.client().now(),
        };
        let (batch, copies) = batch::check(records, rules, self.cx.door.budget()).await?;
        let allowed = writer.check_records(&batch, &copies).await;
        allowed.map_err(KafkaError::from)?;
        Ok((writer, batch, acks))
    }

    async fn append(
        &self,
        writer: &TopicWriter<'_>,
        partition: PartitionIndex,
        batch: Batch,
        acks: Acks,
        turn: &AppendTicket<'_>,
    ) -> Result<Option<Receipt>, KafkaError> {
        // With `acks=0` the client gets no response and never retries. So skip the checks that would refuse the batch
        // to keep the order, or to redirect the client.
        if acks != Acks::None {
            self.admit(writer, partition, turn)?;
        }

        let version = self.cx.version;
        let transaction = transaction::of_batch(version, self.transactional_id.as_ref(), &batch);
        let append = ChainAppend {
            partition,
            batch,
            acks,
            replication_timeout: self.replication_timeout,
            placed: turn.release(),
        };
        let appended = match transaction.inspect_err(|_| turn.note_failure())? {
            Some(transaction) => writer.append_in(&transaction, append).await,
            None => writer
                .append(append)
                .await
                .map_err(TransactionError::Publish),
        };

        appended.map_err(|error| {
            // After these two errors the leader already knows the producer, and enforces the order of its batches
            // itself. After any other error, record the failure so that later batches cannot overtake this one.
            if !matches!(
                error,
                TransactionError::Publish(PublishError::OutOfOrder { .. } | PublishError::Fenced)
            ) {
                turn.note_failure();
            }

            match error {
                // The right to write the topic was checked earlier, so an authorization error here concerns the transaction.
                TransactionError::Publish(error)
                    if !matches!(
                        error.code(),
                        ErrorCode::NotAuthenticated | ErrorCode::NotAuthorized
                    ) =>
                {
                    self.append_error(error)
                }
                error => self.transaction_error(&error),
            }
        })
    }

    fn admit(
        &self,
        writer: &TopicWriter<'_>,
        partition: PartitionIndex,
        turn: &AppendTicket<'_>,
    ) -> Result<(), KafkaError> {
        let retry = |message| Err(fixed(ResponseError::NotLeaderOrFollower, message));
        if turn.would_overtake(Instant::now()) {
            return retry("the batch before this one was refused; send both again");
        }
        let redirects = &self.cx.session.redirects;
        let me = self.cx.client().node();
        if let Some((id, route)) = writer.remote_route(partition)
            && redirects.is_due(me, (id, partition), &route)
        {
            turn.note_redirect(Instant::now());
            return retry("another node leads the partition; this node forwards if asked again");
        }
        Ok(())
    }

    fn append_error(&self, error: PublishError) -> KafkaError {
        // A leader without a majority may have been replaced. Disconnect, because the Java client would not refresh its
        // metadata after `NOT_ENOUGH_REPLICAS`.
        if matches!(
            error,
            PublishError::LeaderUnavailable(
                Outage::IsrCannotShrink(_) | Outage::PairWithoutVoter(_)
            )
        ) {
            self.cx.session.cut_off.disconnect();
        }
        let lacks_replicas = matches!(
            error,
            PublishError::LeaderUnavailable(Outage::BelowMinIsr { .. })
                | PublishError::NotAdmitted { .. }
        );
        let is_outside = error == PublishError::OutsideTransaction;
        let error = KafkaError::from(error);
        let code = match error.code {
            _ if is_outside => ResponseError::InvalidTxnState,
            _ if lacks_replicas => ResponseError::NotEnoughReplicas,
            ResponseError::KafkaStorageError if self.cx.version < FIRST_WITH_STORAGE_ERROR => {
                ResponseError::NotLeaderOrFollower
            }
            code => code,
        };
        KafkaError { code, ..error }
    }

    fn transaction_error(&self, error: &TransactionError) -> KafkaError {
        // Disconnect if this node is cut off from the coordinator. Otherwise the client would retry at this node
        // indefinitely, although the partition may have a new leader.
        let id = self
            .transactional_id
            .as_ref()
            .map(|it| Resource::TransactionalId(it.as_str()));
        if id.is_some_and(|it| self.cx.client().is_cut_off_from_coordinator(it)) {
            self.cx.session.cut_off.disconnect();
        }
        transaction::refusal(self.cx.version, error)
    }

    fn refused(
        &self,
        row: PartitionProduceResponse,
        Rejection { error, keyless }: Rejection,
    ) -> PartitionProduceResponse {
        let row = row.with_error_code(error.code.code()).with_base_offset(-1);
        let left = self.messages_left.load(Ordering::Relaxed);
        let is_logged = self.acks == Ok(Acks::None);
        if left == 0 || (self.cx.version < FIRST_WITH_MESSAGES && !is_logged) {
            return row;
        }
        let records = keyless.into_iter().take(left).map(|index| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(index)
                .with_batch_index_error_message(Some(StrBytes::from_static_str(KEYLESS)))
        });
        let records: Vec<_> = records.collect();
        let left = left.saturating_sub(records.len() + 1);
        self.messages_left.store(left, Ordering::Relaxed);
        row.with_error_message(Some(error.message))
            .with_record_errors(records)
    }
}

fn unacknowledged(row: &PartitionProduceResponse) -> KafkaError {
    let code = ResponseError::try_from_code(row.error_code);
    let why = row.error_message.as_deref().unwrap_or_default();
    KafkaError::new(
        code.unwrap_or(ResponseError::UnknownServerError),
        format_args!("a batch with acks=0 was refused: {why}"),
    )
}

fn fixed(code: ResponseError, message: &'static str) -> KafkaError {
    let message = StrBytes::from_static_str(message);
    KafkaError { code, message }
}
