//! The entry point for the fuzz target: runs the parsers of request URIs and headers on arbitrary bytes.

use axum::http::Uri;
use door_http::input::read_query;
use door_http::testing::shown;

use crate::{access, nodes, topics};

/// Calls [`door_http::testing::read_head`] with the query types of this crate.
pub fn read_head(uri: &[u8], headers: &[(&[u8], &[u8])]) -> Option<Vec<String>> {
    door_http::testing::read_head(uri, headers, parameters)
}

fn parameters(uri: &Uri) -> Vec<String> {
    let read = [
        shown(read_query::<topics::CreateQuery>(uri)),
        shown(read_query::<nodes::LossQuery>(uri)),
        shown(read_query::<access::DeleteUserQuery>(uri)),
        shown(read_query::<access::TokenQuery>(uri)),
        shown(read_query::<http_api::Acl>(uri)),
    ];
    read.into_iter().flatten().collect()
}
