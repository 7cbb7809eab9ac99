//! The messages for the coordinators of transactions, and for the leaders of their logs.

use std::sync::Arc;

use broker_api::error::TransactionError;
use broker_api::{ActiveProducer, TransactionContext, TransactionDescription, TransactionList};
use broker_partitions::node::tenants::on_behalf_of;
use broker_remote::codec::RpcFormat;
use broker_remote::{
    Destination, EdgeRefusal, EdgeRights, PartitionEpoch, Rejection, Reply, RpcCall, RpcHandler,
    RpcRequest,
};
use model::{PartitionIndex, ProducerId, TopicId};
use quota::TenantRegistry as _;
use transactions::TransactionalId;

use crate::markers::{MarkedLog, Markers};
use crate::query::local_producers;
use crate::{TRANSACTIONS, Transactions};

#[derive(Debug)]
pub enum Request {
    Coordinator {
        coordinator: PartitionEpoch,
        request: transactions::Request,
    },
    /// Like `Coordinator`, but names the user whose quota a new id counts against.
    CoordinatorFor {
        user: String,
        coordinator: PartitionEpoch,
        request: transactions::Request,
    },
    Describe {
        coordinator: PartitionEpoch,
        id: TransactionalId,
    },
    /// Lists the unfinished transactions that the receiver coordinates.
    Unfinished,
    /// Admits a transaction to a log, which stores its batches under the id `producer`.
    Admit {
        topic: TopicId,
        partition: PartitionEpoch,
        producer: ProducerId,
        transaction: TransactionContext,
    },
    Mark(Markers),
    Producers {
        topic: TopicId,
        partitions: Vec<PartitionEpoch>,
    },
    /// Begins or ends a pause of the receiver's commits.
    Pause {
        id: u64,
        is_paused: bool,
    },
}

#[derive(Debug)]
pub enum Response {
    Replied(Result<transactions::Reply, TransactionError>),
    Described(Result<Option<TransactionDescription>, TransactionError>),
    Unfinished(TransactionList),
    Admitted(Result<(), TransactionError>),
    /// For each log of the request, true if it has its marker. The list is empty if the receiver has refused all
    /// markers.
    Marked(Vec<bool>),
    Producers(Vec<(PartitionIndex, Vec<ActiveProducer>)>),
    /// For a request that begins a pause, true if the pause has begun. For a request that ends one, true if the pause
    /// was still in effect.
    Paused(bool),
}

wire::coded! { RpcFormat:
    enum Request {
        181 => Coordinator { coordinator, request },
        182 => Describe { coordinator, id },
        183 => Unfinished,
        184 => Admit { topic, partition, producer, transaction },
        185 => Mark(markers),
        186 => Producers { topic, partitions },
        193 => Pause { id, is_paused },
        221 => CoordinatorFor { user, coordinator, request },
    }
    enum Response {
        181 => Replied(reply),
        182 => Described(description),
        183 => Unfinished(list),
        184 => Admitted(result),
        185 => Marked(marked),
        186 => Producers(producers),
        193 => Paused(is_paused),
    }
    struct Markers { coordinator, serial, outcome, logs }
    struct MarkedLog { topic, partition, producer }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        true
    }

    fn destination(&self) -> Destination {
        match self {
            Self::Coordinator { coordinator, .. }
            | Self::CoordinatorFor { coordinator, .. }
            | Self::Describe { coordinator, .. } => {
                Destination::Coordinator(TRANSACTIONS.id, *coordinator)
            }
            Self::Admit {
                topic, partition, ..
            } => Destination::Leader(*topic, vec![*partition]),
            Self::Producers { topic, partitions } => {
                Destination::Leader(*topic, partitions.clone())
            }
            Self::Unfinished | Self::Mark(_) | Self::Pause { .. } => Destination::Node,
        }
    }
}

impl RpcHandler for Transactions {
    type Request = Request;

    fn check_edge(&self, edge: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        use transactions::Request::{Abort, Begin, End, Enrol, Finish, Init, Resolve};
        match request {
            Request::Coordinator { request, .. } | Request::CoordinatorFor { request, .. } => {
                match request {
                    Init { .. } | Enrol(_) | End(_) | Begin(_) | Finish { .. } | Abort(_) => Ok(()),
                    Resolve(_) => Err(EdgeRefusal::HubOnly),
                }
            }
            Request::Admit { topic, .. } => edge.check_topic_id(*topic),
            Request::Describe { .. } | Request::Unfinished | Request::Producers { .. } => Ok(()),
            Request::Mark(_) | Request::Pause { .. } => Err(EdgeRefusal::HubOnly),
        }
    }

    fn handle<'a>(self: &'a Arc<Self>, _: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        Box::pin(async move {
            Ok(match request {
                Request::Coordinator {
                    coordinator,
                    request,
                } => {
                    TRANSACTIONS.check_leader(&self.node, coordinator)?;
                    Response::Replied(self.serve_forwarded(coordinator.index, request).await)
                }
                Request::CoordinatorFor {
                    user,
                    coordinator,
                    request,
                } => {
                    TRANSACTIONS.check_leader(&self.node, coordinator)?;
                    let tenant = self.node.tenants.of(Some(&user));
                    let served =
                        on_behalf_of(tenant, self.serve_forwarded(coordinator.index, request));
                    Response::Replied(served.await)
                }
                Request::Describe { coordinator, id } => {
                    TRANSACTIONS.check_leader(&self.node, coordinator)?;
                    Response::Described(self.describe_locally(coordinator.index, &id).await)
                }
                Request::Unfinished => Response::Unfinished(self.local_unfinished()),
                Request::Admit {
                    topic,
                    partition,
                    producer,
                    transaction,
                } => {
                    let topic = self.topics.led_topic(topic, &[partition])?;
                    let replica = topic.led(partition.index);
                    let replica = replica.ok_or_else(|| Rejection::not_leader(&self.node, None))?;
                    Response::Admitted(self.admit_locally(&replica, producer, &transaction).await)
                }
                Request::Pause { id, is_paused } => {
                    Response::Paused(self.set_paused_locally(id, is_paused).await)
                }
                Request::Mark(markers) => Response::Marked(self.write_markers(&markers).await),
                Request::Producers { topic, partitions } => {
                    let topic = self.topics.led_topic(topic, &partitions)?;
                    let indexes = PartitionEpoch::indexes(&partitions);
                    Response::Producers(local_producers(&topic, indexes))
                }
            })
        })
    }
}
