//! The standard gRPC reflection service, for tools that have no `.proto` file.

use bytes::Bytes;
use door::Door;
use grpc_api::reflection::server_reflection_request::MessageRequest as ReflectionRequest;
use grpc_api::reflection::server_reflection_response::MessageResponse as ReflectionResponse;
use grpc_api::reflection::{
    ErrorResponse, ExtensionNumberResponse, FileDescriptorResponse, ListServiceResponse,
    ServerReflectionRequest, ServerReflectionResponse, ServiceResponse,
};
use grpc_api::{SCHEMA, SchemaFile};
use listener::LimitError;
use tokio::time::timeout;

use crate::error::{GrpcError, Status};
use crate::frames::{decode, encode};
use crate::incoming::Payload;
use crate::outgoing::ResponseSender;

/// The maximum size of a request. It is small, because unauthenticated clients can send requests.
const REQUEST_BYTES_MAX: usize = 1024;

/// Responds to requests until the client ends the stream, or until it has not read a response within the body timeout.
pub(crate) async fn serve(
    door: Door,
    payload: Payload,
    outgoing: ResponseSender,
) -> Result<(), GrpcError> {
    let mut incoming = payload.read(door.budget(), REQUEST_BYTES_MAX);
    loop {
        // No timeout here: interactive tools keep the stream open between requests.
        door.unless_closing(incoming.receive_ahead(1)).await?;
        let Some(messages) = door.unless_closing(incoming.next(1, 0)).await?? else {
            return Ok(());
        };
        for bytes in messages.all {
            let request: ServerReflectionRequest = decode(bytes)?;
            let response = ServerReflectionResponse {
                valid_host: request.host.clone(),
                message_response: Some(respond(request.message_request.as_ref())),
                original_request: Some(request),
            };
            let sent = timeout(door.limits().body_timeout, outgoing.send(encode(&response)));
            sent.await.map_err(|_| LimitError::BodyTimeout)??;
        }
    }
}

fn respond(request: Option<&ReflectionRequest>) -> ReflectionResponse {
    let response = match request {
        Some(ReflectionRequest::ListServices(_)) => {
            let names = SCHEMA.iter().map(|file| file.service.to_owned());
            let service = names.map(|name| ServiceResponse { name }).collect();
            Some(ReflectionResponse::ListServicesResponse(
                ListServiceResponse { service },
            ))
        }
        Some(ReflectionRequest::FileByFilename(name)) => {
            SCHEMA.iter().find(|it| it.name == name).map(descriptor)
        }
        Some(ReflectionRequest::FileContainingSymbol(symbol)) => file_of(symbol).map(descriptor),
        Some(ReflectionRequest::AllExtensionNumbersOfType(name)) => file_of(name).map(|_| {
            let base_type_name = name.clone();
            ReflectionResponse::AllExtensionNumbersResponse(ExtensionNumberResponse {
                base_type_name,
            })
        }),
        None => None,
    };

    response.unwrap_or_else(|| {
        ReflectionResponse::ErrorResponse(ErrorResponse {
            error_code: Status::NotFound as i32,
            error_message: "the schema has no file or symbol with this name".to_owned(),
        })
    })
}

/// Returns the file that defines a symbol or its enclosing message.
fn file_of(symbol: &str) -> Option<&'static SchemaFile> {
    let outer = symbol.rsplit_once('.').map_or(symbol, |(outer, _)| outer);
    let has = |file: &&SchemaFile| file.symbols.contains(&symbol) || file.symbols.contains(&outer);
    SCHEMA.iter().find(has)
}

fn descriptor(file: &SchemaFile) -> ReflectionResponse {
    ReflectionResponse::FileDescriptorResponse(FileDescriptorResponse {
        file_descriptor_proto: vec![Bytes::from_static(file.descriptor)],
    })
}
