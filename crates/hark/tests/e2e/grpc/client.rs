//! A gRPC client built on tonic, so that it shares no framing code with the door.

use futures_util::Stream;
use grpc_api::{PublishRequest, PublishResponse, Receipt, SubscribeRequest, SubscribeResponse};
use prost::Message;
use tonic::client::Grpc;
use tonic::codec::CompressionEncoding;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};
use tonic_prost::ProstCodec;

#[derive(Clone)]
pub(crate) struct Hark {
    grpc: Grpc<Channel>,
    authorization: Option<String>,
}

impl Hark {
    pub(crate) fn new(endpoint: &Endpoint, authorization: Option<String>) -> Self {
        let grpc = Grpc::new(endpoint.connect_lazy()).max_decoding_message_size(usize::MAX);
        Self {
            grpc,
            authorization,
        }
    }

    pub(crate) fn of(node: &crate::fixtures::Node) -> Self {
        Self::new(&Endpoint::from_shared(node.url()).unwrap(), None)
    }

    pub(crate) fn with_gzip(mut self) -> Self {
        self.grpc = self.grpc.send_compressed(CompressionEncoding::Gzip);
        self
    }

    pub(crate) async fn publish(&self, message: PublishRequest) -> Result<Receipt, Status> {
        self.call("Publish", message).await
    }

    pub(crate) async fn publish_stream(
        &self,
        messages: impl Stream<Item = PublishRequest> + Send + 'static,
    ) -> Result<Streaming<PublishResponse>, Status> {
        self.stream("PublishStream", messages).await
    }

    pub(crate) async fn subscribe(
        &self,
        request: SubscribeRequest,
    ) -> Streaming<SubscribeResponse> {
        self.try_subscribe(request).await.unwrap()
    }

    pub(crate) async fn try_subscribe(
        &self,
        request: SubscribeRequest,
    ) -> Result<Streaming<SubscribeResponse>, Status> {
        self.stream("Subscribe", tokio_stream::once(request)).await
    }

    pub(crate) async fn call<A: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
    ) -> Result<A, Status> {
        let mut answers = self.stream(method, tokio_stream::once(request)).await?;
        let answer = answers.message().await?.unwrap();
        assert!(answers.message().await?.is_none());
        Ok(answer)
    }

    pub(crate) async fn stream<Q: Message + 'static, A: Message + Default + 'static>(
        &self,
        method: &str,
        messages: impl Stream<Item = Q> + Send + 'static,
    ) -> Result<Streaming<A>, Status> {
        let mut grpc = self.grpc.clone();
        let mut request = Request::new(messages);
        if let Some(header) = &self.authorization {
            request
                .metadata_mut()
                .insert("authorization", header.parse().unwrap());
        }
        grpc.ready()
            .await
            .map_err(|error| Status::from_error(error.into()))?;
        let path = format!("/hark.v1.Hark/{method}").parse().unwrap();
        Ok(grpc
            .streaming(request, path, ProstCodec::default())
            .await?
            .into_inner())
    }
}

pub(crate) fn message(topic: &str, text: impl Into<Vec<u8>>) -> PublishRequest {
    PublishRequest {
        topic: topic.to_owned(),
        message: Some(text.into().into()),
        ..PublishRequest::default()
    }
}

pub(crate) fn code_of(status: &Status) -> Option<&str> {
    status.metadata().get("hark-code")?.to_str().ok()
}
