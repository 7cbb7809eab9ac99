//! The request headers that identify a client.

use hyper::HeaderMap;
use hyper::header::{AUTHORIZATION, HeaderName, HeaderValue, USER_AGENT};
use login::LoginProof;

const X_FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

pub fn proof(headers: &HeaderMap) -> Option<LoginProof> {
    let mut values = headers.get_all(AUTHORIZATION).iter();
    Some(match (values.next()?, values.next()) {
        (value, None) => LoginProof::of_header(value.as_bytes()),
        _ => LoginProof::Malformed("a request has one 'authorization' header"),
    })
}

pub fn user_agent(headers: &HeaderMap) -> Option<&str> {
    headers.get(USER_AGENT)?.to_str().ok()
}

pub fn forwarded_for(headers: &HeaderMap) -> impl DoubleEndedIterator<Item = &[u8]> {
    headers
        .get_all(X_FORWARDED_FOR)
        .iter()
        .map(HeaderValue::as_bytes)
}
