//! The messages that announce provisional topics.

use std::sync::Arc;
use std::time::Duration;

use broker_partitions::metadata::provisional::AdoptionStage;
use broker_remote::codec::RpcFormat;
use broker_remote::{
    EdgeRefusal, EdgeRights, Rejection, Reply, RpcCall, RpcClient, RpcError, RpcHandler, RpcRequest,
};
use catalog::ProvisionalTopic;
use model::{NodeId, TopicId, TopicName};

use super::TopicAdopter;

const ANNOUNCE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Debug)]
pub enum Request {
    AnnounceTopic { topic: TopicId, name: TopicName },
}

#[derive(Debug)]
pub enum Response {
    /// The stage that the topic's adoption has reached on the receiver; `None` if the receiver never had the topic.
    Stage(Option<AdoptionStage>),
}

wire::coded! { RpcFormat:
    enum Request { 45 => AnnounceTopic { topic, name } }
    enum Response { 45 => Stage(stage) }
}

impl RpcRequest for Request {
    type Response = Response;

    fn is_repeatable(&self) -> bool {
        false
    }
}

impl RpcHandler for TopicAdopter {
    type Request = Request;

    fn check_edge(&self, edge: EdgeRights<'_>, request: &Request) -> Result<(), EdgeRefusal> {
        let Request::AnnounceTopic { topic, name } = request;
        edge.check_new_topic(*topic, name)
    }

    fn handle<'a>(self: &'a Arc<Self>, _: RpcCall<'a>, request: Request) -> Reply<'a, Request> {
        Box::pin(async move {
            let Request::AnnounceTopic { topic, name } = request;
            let stage = self.on_announcement(topic, &name).await;
            stage.map(Response::Stage).map_err(Rejection::refused)
        })
    }
}

pub(super) async fn announce(
    remote: &RpcClient,
    node: NodeId,
    revision: u64,
    topic: &ProvisionalTopic,
) -> Result<Option<AdoptionStage>, RpcError> {
    let name = topic.name.clone();
    let topic = topic.id;
    let request = Request::AnnounceTopic { topic, name };
    let Response::Stage(stage) = remote
        .request(node, revision, request, ANNOUNCE_TIMEOUT)
        .await?;
    Ok(stage)
}
