//! The commands that move messages: `hark pub`, `sub`, `last` and `browse`, which must be fast, and `hark key`.

pub mod browse;
pub mod key;
pub mod last;
pub mod publish;
mod sealing;
pub mod subscribe;
pub mod unavailable;

use hark_client::Request;
use terminal::exit::{Failure, Outcome};

/// Builds an admin request for a group. The names `.` and `..` are not valid path segments, so they go in the query.
pub fn group_request(
    name: &str,
    method: fn(&[&str]) -> Request,
    rest: &[&str],
) -> Outcome<Request> {
    if name.is_empty() {
        return Err(Failure::usage("the name of a group is not empty"));
    }
    let dots = Some(name).filter(|name| matches!(*name, "." | ".."));
    let segment = dots.map_or(name, |_| "-");
    let path = [&["admin", "groups", segment], rest].concat();
    Ok(method(&path).query_opt("group", dots))
}
