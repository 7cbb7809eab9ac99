//! The commands that move messages: `hark pub`, `sub`, `last` and `browse`, and `hark key`.
//!
//! This crate is not optimised, so per-record work belongs in [`pubsub_records`].

pub mod browse;
pub mod key;
pub mod last;
mod mqtt_names;
mod open_args;
pub mod publish;
pub mod subscribe;
mod topic_prompt;
pub mod unavailable;
mod webhook_secrets;

use hark_client::Request;
use terminal::exit::{Failure, Outcome};

/// Builds an admin request for the group that the user has named.
pub fn group_request(
    name: &str,
    method: fn(&[&str]) -> Request,
    rest: &[&str],
) -> Outcome<Request> {
    if name.is_empty() {
        return Err(Failure::usage("the name of a group must not be empty"));
    }
    Ok(Request::group(name, method, rest))
}
