//! Bodies: read with a limit and a deadline, and parsed as JSON.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::{FromRequest, Request};
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use bytes::Bytes;
use compress::DecompressError;
use futures_util::stream;
use listener::BodyReader;
use memory::Hold;
use serde::de::DeserializeOwned;
use wire::Compression;

use super::json::parse_json;
use crate::door::Door;
use crate::error::{Code, Refusal};

/// What `curl -d` calls every body that it is not told about.
const CURL_DEFAULT: &str = "application/x-www-form-urlencoded";

/// In such pieces a decompressed body is read on.
const PIECE_BYTES: usize = 64 * 1024;

/// A JSON body. A body without a type counts as JSON, and so does the type that `curl -d` sends of
/// itself; any other is refused. A foreign page's form could send that type too, but a browser
/// names its origin, and the router refuses foreign ones.
///
/// Its memory is held for as long as the handler lives, which works with what was in it.
#[derive(Debug)]
pub(crate) struct Json<T>(pub(crate) T, pub(crate) Hold);

impl<T: DeserializeOwned> FromRequest<()> for Json<T> {
    type Rejection = Refusal;

    async fn from_request(request: Request, (): &()) -> Result<Self, Refusal> {
        let door = &Door::of(request.extensions())?;
        let (parts, body) = request.into_parts();
        let coding = coding(&parts.headers)?;
        if !media_type(&parts.headers).is_none_or(|media| counts_as_json(&media)) {
            let message = "this route reads JSON: send 'content-type: application/json'";
            return Err(Refusal::new(Code::UnsupportedType, message));
        }
        drop(parts);
        let (bytes, mut memory) = whole(door, coding, body, door.limits().body_bytes_max).await?;
        // What is in it is copied out of it.
        door.budget().grow(&mut memory, 2 * bytes.len()).await?;
        let value = parse_json(&bytes)?;
        memory.shrink_to(bytes.len());
        Ok(Self(value, memory))
    }
}

/// Refuses a body that says something, for a request whose parameters are in its query.
pub(crate) async fn refuse_body(door: &Door, request: Request) -> Result<(), Refusal> {
    let coding = coding(request.headers())?;
    let limit = door.limits().body_bytes_max;
    let (body, _memory) = whole(door, coding, request.into_body(), limit).await?;
    match body.trim_ascii() {
        b"" | b"{}" => Ok(()),
        _ => Err(in_both()),
    }
}

pub(crate) fn in_both() -> Refusal {
    let message = "give the parameters in the query or in the body, not in both";
    Refusal::new(Code::InvalidQuery, message)
}

/// The type of the body in lower case, without parameters; `None` when it is not given.
pub(crate) fn media_type(headers: &HeaderMap) -> Option<String> {
    let value = headers.get(header::CONTENT_TYPE)?;
    // A type that is not text is no type that is known.
    let text = value.to_str().unwrap_or("unreadable");
    Some(
        text.split(';')
            .next()
            .unwrap_or_default()
            .trim()
            .to_ascii_lowercase(),
    )
}

fn counts_as_json(media: &str) -> bool {
    matches!(media, "application/json" | CURL_DEFAULT)
        || (media.starts_with("application/") && media.ends_with("+json"))
}

/// Refuses transfer codings besides `chunked`: the body would be taken as it was coded.
pub(crate) fn check_transfer(headers: &HeaderMap) -> Result<(), Refusal> {
    let mut codings = listed(headers, &header::TRANSFER_ENCODING);
    match (codings.next().as_deref(), codings.next()) {
        (None | Some("chunked"), None) => Ok(()),
        _ => {
            let message = "the only transfer coding is 'chunked'; compress with 'content-encoding'";
            Err(Refusal::new(Code::TransferCoding, message))
        }
    }
}
/// How a body is compressed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Coding {
    Plain,
    Gzip,
}

/// How the body is compressed, if it can be read.
pub(crate) fn coding(headers: &HeaderMap) -> Result<Coding, Refusal> {
    let codings = listed(headers, &header::CONTENT_ENCODING);
    let codings: Vec<String> = codings.filter(|coding| coding != "identity").collect();
    match codings.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => Ok(Coding::Plain),
        ["gzip" | "x-gzip"] => Ok(Coding::Gzip),
        _ => {
            let message = "a body is compressed with gzip or not at all: see 'content-encoding'";
            let refusal = Refusal::new(Code::UnsupportedType, message);
            let known = HeaderValue::from_static("gzip");
            Err(refusal.with_header(header::ACCEPT_ENCODING, known))
        }
    }
}

/// The elements of a list, which may be spread over several headers, in lower case.
fn listed(headers: &HeaderMap, name: &HeaderName) -> impl Iterator<Item = String> {
    let values = headers.get_all(name).iter();
    let texts = values.map(|value| String::from_utf8_lossy(value.as_bytes()).to_ascii_lowercase());
    texts.flat_map(|text| {
        let elements = text.split(',').map(|element| element.trim().to_owned());
        elements.filter(|it| !it.is_empty()).collect::<Vec<_>>()
    })
}

/// The whole body, decompressed, and the memory that it takes. Both the body as it comes and what is in it have at most
/// `limit` bytes.
pub(crate) async fn whole(
    door: &Door,
    coding: Coding,
    body: Body,
    limit: usize,
) -> Result<(Bytes, Hold), Refusal> {
    let (packed, packed_memory) = BodyReader::new(body, door.budget()).all(limit).await?;
    if coding == Coding::Plain {
        return Ok((packed, packed_memory));
    }
    // What comes out may be a thousand times as large, and its size is not known in advance.
    let mut memory = door.budget().reserve(limit).await?;
    let unpack = move || {
        let _held = packed_memory;
        compress::decompress(Compression::Gzip, &packed, limit)
    };
    let unpacked = door.budget().decompress(unpack).await.map_err(|error| {
        tracing::error!(%error, "a body could not be decompressed");
        Refusal::new(Code::Internal, "the body could not be decompressed")
    })?;
    match unpacked {
        Ok(bytes) => {
            memory.shrink_to(bytes.len());
            Ok((Bytes::from(bytes), memory))
        }
        Err(DecompressError::TooLarge { .. }) => {
            let message = format!("the body is larger than {limit} bytes after decompression");
            Err(Refusal::new(Code::BodyTooLarge, message))
        }
        Err(DecompressError::Corrupt { .. }) => {
            let message = "the body is not valid gzip, as 'content-encoding' says";
            Err(Refusal::new(Code::BodyBroken, message))
        }
    }
}

/// The same as a body that is read piece by piece.
pub(crate) async fn unpacked(door: &Door, coding: Coding, body: Body) -> Result<Body, Refusal> {
    if coding == Coding::Plain {
        return Ok(body);
    }
    let (bytes, memory) = whole(door, coding, body, door.limits().body_bytes_max).await?;
    let pieces = (0..bytes.len()).step_by(PIECE_BYTES).map(move |at| {
        // Held until the last piece was taken.
        let _memory = &memory;
        let end = bytes.len().min(at + PIECE_BYTES);
        Ok::<_, Infallible>(bytes.slice(at..end))
    });
    Ok(Body::from_stream(stream::iter(pieces)))
}
