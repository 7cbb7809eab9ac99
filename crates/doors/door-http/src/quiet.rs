//! Requests that may come from any web page, served without a trace.
//!
//! Reading a gossiped topic makes a node keep it. That must not happen for a link or an image, whichever route it names, and
//! also not while the answer is on its way: a large one is read again for a slow client.

use axum::body::{Body, HttpBody};
use axum::response::Response;
use broker::quietly;
use futures_util::{StreamExt, stream};

/// The answer to such a request.
pub(crate) async fn answer<E>(
    served: impl Future<Output = Result<Response, E>>,
) -> Result<Response, E> {
    let response = quietly(served).await?;
    Ok(response.map(|body| match body.size_hint().exact() {
        // It is complete.
        Some(_) => body,
        None => read_quietly(body),
    }))
}

fn read_quietly(body: Body) -> Body {
    let pieces = stream::unfold(body.into_data_stream(), |mut pieces| {
        quietly(async move { Some((pieces.next().await?, pieces)) })
    });
    Body::from_stream(Box::pin(pieces))
}
