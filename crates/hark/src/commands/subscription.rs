//! `hark subscribe`, `hark unsubscribe`, `hark subscribers`: which nodes keep which gossiped topics.

use clap::Args;
use client::Request;
use http_api::{SubscribeRequest, SubscribersAnswer, SubscriptionAnswer, UnsubscribeRequest};
use model::TopicName;
use terminal::context::Context;
use terminal::exit::Outcome;
use terminal::output::{Format, Table};

/// Options of `hark subscribe`.
#[derive(Debug, Args)]
pub(crate) struct SubscribeNodeArgs {
    /// The gossiped topic.
    topic: TopicName,
    /// Id of the node to subscribe [default: the node that answers].
    #[arg(long, env = "HARK_SUBSCRIBE_NODE", value_name = "ID")]
    node: Option<u16>,
}

/// Options of `hark unsubscribe`.
#[derive(Debug, Args)]
pub(crate) struct UnsubscribeNodeArgs {
    /// The gossiped topic.
    topic: TopicName,
    /// Id of the node to unsubscribe [default: the node that answers].
    #[arg(long, env = "HARK_UNSUBSCRIBE_NODE", value_name = "ID")]
    node: Option<u16>,
}

pub(crate) async fn subscribe(args: SubscribeNodeArgs, context: Context) -> Outcome {
    let request = Request::post(&["subscribe"]).json(&SubscribeRequest {
        topic: Some(args.topic.to_string()),
        node: args.node,
        ..SubscribeRequest::default()
    });
    change(&request, context).await
}

pub(crate) async fn unsubscribe(args: UnsubscribeNodeArgs, context: Context) -> Outcome {
    let request = Request::post(&["unsubscribe"]).json(&UnsubscribeRequest {
        topic: Some(args.topic.to_string()),
        node: args.node,
        ..UnsubscribeRequest::default()
    });
    change(&request, context).await
}

async fn change(request: &Request, mut context: Context) -> Outcome {
    let answer: SubscriptionAnswer = context.client.call(request).await?;
    context.out.show(&answer, || {
        let (node, topics) = (answer.node, answer.topics.join(", "));
        let is_now = if answer.subscribed {
            "is"
        } else {
            "is no longer"
        };
        let mut table = Table::default();
        table.row([format!("node {node} {is_now} subscribed to {topics}")]);
        table
    })?;
    context.out.flush()
}

/// One line a topic.
pub(crate) async fn list(mut context: Context) -> Outcome {
    let request = Request::get(&["subscribers"]);
    let answer: SubscribersAnswer = context.client.call(&request).await?;
    if context.out.format == Format::Json {
        context.out.json(&answer)?;
    } else {
        for found in &answer.topics {
            let nodes: Vec<String> = found.nodes.iter().map(u16::to_string).collect();
            let line = format!("{}: [{}]", found.topic, nodes.join(", "));
            context.out.line(&line)?;
        }
    }
    context.out.flush()
}
