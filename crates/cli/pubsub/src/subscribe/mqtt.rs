//! `hark sub` with MQTT filters. The node subscribes as an MQTT client with a clean session would, and sends the
//! messages as server-sent events. A new stream can resume from the id of an event.

use hark_client::Request;
use hark_client::consumer::{Position, Selection};
use http_api::MqttStreamRequest;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use wire::TopicSelector;
use wire::mqtt::{DEFAULT_TOPIC, Filter};

use super::follow::read_events;
use super::{StopReason, SubscribeArgs, Subscription, TopicReader, TopicSource};
use crate::mqtt_names::{check_supported, invalid, is_mqtt, refuse_options};

/// Sets the topics. Returns the request for a stream if the targets are MQTT filters.
pub(super) fn parse_targets(args: &mut SubscribeArgs) -> Outcome<Option<MqttStreamRequest>> {
    let filters = std::mem::take(&mut args.targets);
    if !args.mqtt && !filters.iter().any(|it| is_mqtt(it)) {
        for text in &filters {
            args.topics
                .push(text.parse().map_err(|why| invalid(text, why))?);
        }
        return Ok(None);
    }

    if filters.is_empty() {
        return Err(Failure::usage(
            "the filter is missing; name it: hark sub --mqtt FILTER",
        ));
    }
    for text in &filters {
        text.parse::<Filter>().map_err(|why| invalid(text, why))?;
        if !args.mqtt && !is_mqtt(text) {
            return Err(Failure::usage(format!(
                "topics and MQTT filters need separate commands; add --mqtt if '{text}' is an MQTT name"
            )));
        }
    }
    check_options(args)?;
    if filters
        .iter()
        .any(|it| it == "/#" || it.starts_with("/broker/"))
    {
        note(
            "hark: if the shell has removed $SYS from the filter, put it in single quotes, as in '$SYS/#'",
        );
    }

    // The printer needs a default topic, which it uses for records that do not name one.
    let default = DEFAULT_TOPIC.parse::<TopicSelector>();
    args.topics.extend(default.ok());
    args.key_separator.get_or_insert_with(|| " ".to_owned());

    let skip_retained = args.from.is_some();
    Ok(Some(MqttStreamRequest {
        filters,
        skip_retained,
        cursor: None,
    }))
}

pub(super) async fn run(subscription: &Subscription, request: &MqttStreamRequest) -> Outcome {
    let Some(topic) = subscription.args.only_topic() else {
        return Ok(());
    };
    let mut reader =
        subscription.reader(Selection::One(topic.clone()), TopicSource::Alone, None)?;
    reader.ends_after_snapshot = subscription.args.until.is_some();
    let mut stop_events = subscription.stop_events()?;
    let end = stop_events.of(follow(&mut reader, request)).await;
    reader.finish(end?, &mut stop_events).await
}

fn check_options(args: &SubscribeArgs) -> Outcome {
    let share = "share the messages with the filter '$share/GROUP/FILTER'";
    let records = "read the topic that stores them, usually `mqtt`";
    let history = format!("only `latest` does; for earlier messages, {records}");
    let from = args.from.as_deref();
    refuse_options(&[
        (args.group.is_some(), "--group", share),
        (args.queue.is_some(), "--queue", share),
        (args.exec.is_some(), "--exec", records),
        (!args.partition.is_empty(), "--partition", records),
        (args.prefer_replica.is_some(), "--prefer-replica", records),
        (args.order.is_some(), "--order", records),
        (args.require_current, "--require-current", records),
        (args.filter().is_some(), "--key or --key-prefix", records),
        (
            from.is_some_and(|it| it != "latest"),
            "this value of --from",
            &history,
        ),
    ])
}

async fn follow(reader: &mut TopicReader, request: &MqttStreamRequest) -> Outcome<StopReason> {
    let mut request = request.clone();
    let mut position = Position::From(String::new());
    while !reader.is_done() {
        if let Position::After(id) = &position {
            request.cursor = Some(id.clone());
        }
        let call = Request::post(&["mqtt", "stream"]).json(&request);
        let read = match reader.context.client.open(&call.harmless().streams()).await {
            Ok(response) => read_events(reader, &mut position, response).await?,
            Err(error) => Err(error),
        };
        if let Err(error) = read {
            check_supported(&error)?;
            reader.retry.pause(error).await?;
        }
    }
    reader.stdout.written().await?;
    Ok(StopReason::Complete)
}
