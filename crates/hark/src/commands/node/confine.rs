//! `hark node confine`: limits an edge node to some topics and users, and warns of patterns that match nothing.

use clap::Args;
use hark_client::Request;
use http_api::{ClusterAnswer, ConfineNodeRequest, NodeRef, TopicNamesAnswer};
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

use super::{change, nodes_table};
use crate::commands::user;

#[derive(Debug, Args)]
pub(crate) struct ConfineArgs {
    /// The node's name, or its id in decimal (3) or binary (011, 0b11).
    node: NodeRef,
    /// The topics that it may read, write and create: names, or prefixes such as 'shop7.*' [default: as before].
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// The stored users who may log in there: names, or prefixes such as 'till7-*'. It gets no credentials of others
    /// [default: as before].
    #[arg(
        long,
        env = "HARK_CONFINE_USERS",
        value_name = "USER",
        value_delimiter = ','
    )]
    users: Vec<String>,
    /// Give it no credentials, so that only JWTs log in there.
    #[arg(long, env = "HARK_CONFINE_NO_USERS", conflicts_with = "users")]
    no_users: bool,
}

pub(super) async fn run(args: ConfineArgs, mut context: Context) -> Outcome {
    let users = Vec::from_iter(args.users.iter().map(|it| it.trim().to_owned()));
    let topics = args.topics;
    if topics.is_empty() && users.is_empty() && !args.no_users {
        return Err(Failure::usage(
            "there is nothing to change; name the node's topics, or its users with --users or --no-users",
        ));
    }
    let request = change(&args.node, "confine").json(&ConfineNodeRequest {
        topics: (!topics.is_empty()).then(|| topics.clone()),
        users: (args.no_users || !users.is_empty()).then(|| users.clone()),
    });
    let cluster: ClusterAnswer = context.client.call(&request).await?;
    context.out.show(&cluster, || nodes_table(&cluster))?;

    // The change has already succeeded. So if the users or topics cannot be listed, skip the warnings instead of
    // failing.
    if !users.is_empty()
        && let Ok(stored) = user::users(&context).await
    {
        let names = Vec::from_iter(stored.users.iter().map(|it| it.name.as_str()));
        warn_of_unmatched(&users, &names, "stored user");
    }
    let list = Request::get(&["topic-names"]);
    if !topics.is_empty()
        && let Ok(TopicNamesAnswer { topics: all, .. }) = context.client.call(&list).await
    {
        let names = Vec::from_iter(all.iter().map(String::as_str));
        let what = if users.is_empty() {
            "topic"
        } else {
            "topic; if it is a user, separate the users with commas"
        };
        warn_of_unmatched(&topics, &names, what);
    }
    Ok(())
}

fn warn_of_unmatched(patterns: &[String], names: &[&str], what: &str) {
    for pattern in patterns {
        let is_matched = match pattern.strip_suffix('*') {
            Some(prefix) => prefix.is_empty() || names.iter().any(|it| it.starts_with(prefix)),
            None => names.contains(&pattern.as_str()),
        };
        if !is_matched {
            note(&format!("hark: warning: '{pattern}' matches no {what}"));
        }
    }
}
