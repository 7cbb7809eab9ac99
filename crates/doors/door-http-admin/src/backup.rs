//! The route of `hark backup` and `hark restore`.

use axum::extract::Request;
use axum::http::StatusCode;
use door_http::batches::OCTETS;
use door_http::door::Door;
use door_http::error::HttpError;
use door_http::input::{coding, media_type};
use door_http::reply::{self, Reply};
use listener_http::BodyReader;
use model::ErrorCode;
use model::limits::PEER_ANSWER_BYTES_MAX;

/// `POST /admin/backup`: handles one call of the backup protocol.
pub(crate) async fn call(door: Door, request: Request) -> Reply {
    door.client().check_backup()?;
    let (parts, body) = request.into_parts();
    let coding = coding(&parts.headers)?;
    if media_type(&parts.headers).is_none_or(|media| media != OCTETS) {
        let message = "a call is bytes: send 'content-type: application/octet-stream'";
        return Err(HttpError::new(ErrorCode::UnsupportedMediaType, message));
    }
    // Use the size limit for responses between nodes, not the lower limit for publishes. Otherwise a restore could
    // refuse a batch or a queue's state that the backup was able to read.
    let (call, _memory) =
        BodyReader::whole(body, coding, door.budget(), PEER_ANSWER_BYTES_MAX).await?;
    let answer = door.client().backup(call).await?;
    Ok(reply::plain(StatusCode::OK, OCTETS, answer))
}
