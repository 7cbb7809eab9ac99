//! The standard reflection service: the schema, for tools that have no `.proto` file.

use bytes::Bytes;
use door::Door;
use grpc_api::reflection::server_reflection_request::MessageRequest as Question;
use grpc_api::reflection::server_reflection_response::MessageResponse as Answer;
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
use crate::outgoing::Outgoing;

/// Largest request: anybody may send one.
const REQUEST_BYTES_MAX: usize = 1024;

/// Answers until the client ends the stream, or reads no response for as long as a body may pause.
pub(crate) async fn serve(
    door: Door,
    payload: Payload,
    outgoing: Outgoing,
) -> Result<(), GrpcError> {
    let mut incoming = payload.read(door.budget(), REQUEST_BYTES_MAX);
    loop {
        // Interactive tools keep the stream open between questions.
        door.unless_closing(incoming.receive_ahead(1)).await?;
        let Some(messages) = door.unless_closing(incoming.next(1, 0)).await?? else {
            return Ok(());
        };
        for bytes in messages.all {
            let request: ServerReflectionRequest = decode(bytes)?;
            let response = ServerReflectionResponse {
                valid_host: request.host.clone(),
                message_response: Some(answer(request.message_request.as_ref())),
                original_request: Some(request),
            };
            let sent = timeout(door.limits().body_timeout, outgoing.send(encode(&response)));
            sent.await.map_err(|_| LimitError::BodyTimeout)??;
        }
    }
}

fn answer(question: Option<&Question>) -> Answer {
    let answer = match question {
        Some(Question::ListServices(_)) => {
            let names = SCHEMA.iter().map(|file| file.service.to_owned());
            let service = names.map(|name| ServiceResponse { name }).collect();
            Some(Answer::ListServicesResponse(ListServiceResponse {
                service,
            }))
        }
        Some(Question::FileByFilename(name)) => {
            SCHEMA.iter().find(|it| it.name == name).map(descriptor)
        }
        Some(Question::FileContainingSymbol(symbol)) => file_of(symbol).map(descriptor),
        Some(Question::AllExtensionNumbersOfType(name)) => file_of(name).map(|_| {
            let base_type_name = name.clone();
            Answer::AllExtensionNumbersResponse(ExtensionNumberResponse { base_type_name })
        }),
        None => None,
    };
    answer.unwrap_or_else(|| {
        Answer::ErrorResponse(ErrorResponse {
            error_code: Status::NotFound as i32,
            error_message: "the schema has nothing of this name".to_owned(),
        })
    })
}

/// Of a symbol, or of the message that it is nested in.
fn file_of(symbol: &str) -> Option<&'static SchemaFile> {
    let outer = symbol.rsplit_once('.').map_or(symbol, |(outer, _)| outer);
    let has = |file: &&SchemaFile| file.symbols.contains(&symbol) || file.symbols.contains(&outer);
    SCHEMA.iter().find(has)
}

fn descriptor(file: &SchemaFile) -> Answer {
    Answer::FileDescriptorResponse(FileDescriptorResponse {
        file_descriptor_proto: vec![Bytes::from_static(file.descriptor)],
    })
}
