//! `hark subscribe`, `hark unsubscribe`, `hark subscribers`: subscriptions of nodes to topics.

use clap::Args;
use hark_client::Request;
use http_api::{
    NodeNameMap, NodeRef, SubscribeRequest, SubscribersAnswer, SubscriptionAnswer,
    TopicSubscribersAnswer, UnsubscribeRequest,
};
use model::TopicName;
use terminal::context::Context;
use terminal::exit::Outcome;
use terminal::output::{Format, note};

#[derive(Debug, Args)]
pub(crate) struct SubscribeNodeArgs {
    /// The topic, in either mode. It need not exist yet.
    topic: TopicName,
    /// Name or id of the node to subscribe [default: the node that answers].
    #[arg(long, env = "HARK_SUBSCRIBE_NODE", value_name = "NODE", value_parser = NodeRef::verbatim)]
    node: Option<NodeRef>,
}

#[derive(Debug, Args)]
pub(crate) struct UnsubscribeNodeArgs {
    /// The topic, in either mode. It need not exist yet.
    topic: TopicName,
    /// Name or id of the node to unsubscribe [default: the node that answers].
    #[arg(long, env = "HARK_UNSUBSCRIBE_NODE", value_name = "NODE", value_parser = NodeRef::verbatim)]
    node: Option<NodeRef>,
}

pub(crate) async fn subscribe(args: SubscribeNodeArgs, context: Context) -> Outcome {
    let request = Request::post(&["subscribe"]).json(&SubscribeRequest {
        topic: Some(args.topic.to_string()),
        node: args.node,
        ..SubscribeRequest::default()
    });
    let reading = format!("{} sub {}", context.program, args.topic);
    let is_for_person = context.out.format == Format::Table;
    change(&request, context).await?;
    if is_for_person {
        note(&format!(
            "hark: this subscribes a node, and shows no messages; to see them, run `{reading}`"
        ));
    }
    Ok(())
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
    let node = (answer.name.clone()).unwrap_or_else(|| answer.node.to_string());
    let is_now = if answer.subscribed {
        "is"
    } else {
        "is no longer"
    };
    let topics = answer.topics.join(", ");
    let line = format!("node {node} {is_now} subscribed to {topics}");
    context.out.show_line(&answer, &line)
}

pub(crate) async fn list(mut context: Context) -> Outcome {
    let request = Request::get(&["subscribers"]);
    let mut answer: SubscribersAnswer = context.client.call(&request).await?;
    for found in &mut answer.topics {
        // Earlier releases send only `nodes`.
        if found.subscribed.is_empty() && found.readers.is_empty() {
            found.subscribed.clone_from(&found.nodes);
        }
    }
    if context.out.format == Format::Json {
        context.out.json(&answer)?;
    } else {
        for found in &answer.topics {
            context.out.line(&line(found, &answer.node_names))?;
        }
    }
    context.out.flush()
}

/// Formats a topic as `chat: [B, C]; read recently on A`.
fn line(found: &TopicSubscribersAnswer, names: &NodeNameMap) -> String {
    let labels = |nodes| names.labels(nodes).join(", ");
    let line = format!("{}: [{}]", found.topic, labels(&found.subscribed));
    if found.readers.is_empty() {
        line
    } else {
        format!("{line}; read recently on {}", labels(&found.readers))
    }
}
