//! Selects sessions by conditions, and deletes sessions and retained messages a page at a time.

use clap::{Args, ValueEnum};
use hark_client::Request;
use http_api::{
    MqttRetainedDeletedAnswer, MqttRetainedRequest, MqttSessionQuery, MqttSessionsAnswer,
    MqttSessionsDeletedAnswer, NodeRef,
};
use terminal::context::Context;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::note;
use terminal::text::{counted, escaped};
use terminal::time::millis;
use terminal::units::Span;
use user_input::prompt::{is_interactive, prompt};

const PAGE_MAX: Option<usize> = Some(1_000);

#[derive(Debug, Args)]
pub(crate) struct SessionConditions {
    /// Only client ids that begin with this text.
    #[arg(long, env = "HARK_MQTT_SESSIONS_PREFIX", value_name = "TEXT")]
    prefix: Option<String>,
    /// Only sessions in this state.
    #[arg(long, env = "HARK_MQTT_SESSIONS_STATE")]
    state: Option<State>,
    /// Only the sessions of this user.
    #[arg(long, env = "HARK_MQTT_SESSIONS_OF_USER", value_name = "NAME")]
    of_user: Option<String>,
    /// Only sessions whose current or last connection is on this node.
    #[arg(long, env = "HARK_MQTT_SESSIONS_NODE", value_name = "NODE")]
    node: Option<NodeRef>,
    /// Only sessions that have been offline for at least this time, such as 30d.
    #[arg(long, env = "HARK_MQTT_SESSIONS_OFFLINE_FOR", value_name = "DURATION")]
    offline_for: Option<Span>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum State {
    /// With a connection
    Online,
    /// Without a connection
    Offline,
}

impl SessionConditions {
    pub(super) fn query(&self, after: Option<String>, max: Option<usize>) -> MqttSessionQuery {
        MqttSessionQuery {
            prefix: self.prefix.clone().filter(|it| !it.is_empty()),
            online: self.state.map(|it| it == State::Online),
            user: self.of_user.clone(),
            node: self.node.clone(),
            offline_for_ms: self.offline_for.map(|it| millis(it.0)),
            after,
            max,
        }
    }
}

pub(super) async fn delete_sessions(
    conditions: &SessionConditions,
    yes: bool,
    context: &mut Context,
) -> Outcome {
    if conditions.query(None, None) == MqttSessionQuery::default() {
        return Err(Failure::usage(
            "no condition selects the sessions; give at least one of --prefix, --state, --of-user, --node and --offline-for",
        ));
    }

    if !yes {
        let (all, online) = count_sessions(conditions, context).await?;
        let all = counted(all, "session");
        confirm(&format!(
            "{all} ({online} online) with their subscriptions and waiting messages"
        ))?;
    }

    let mut total = MqttSessionsDeletedAnswer::default();
    loop {
        let request = Request::post(&["admin", "mqtt", "sessions", "delete-matching"])
            .json(&conditions.query(total.next, PAGE_MAX));
        let page = context.client.call(&request).await;
        let page: MqttSessionsDeletedAnswer = page.inspect_err(|_| note_progress(total.deleted))?;

        total.deleted += page.deleted;
        total.unconfirmed += page.unconfirmed;
        for outage in page.unavailable {
            let is_new = total
                .unavailable
                .iter()
                .all(|it| it.partition != outage.partition);
            if is_new {
                total.unavailable.push(outage);
            }
        }

        total.next = page.next;
        if total.next.is_none() {
            break;
        }
    }

    if total.unconfirmed > 0 {
        let sessions = counted(total.unconfirmed, "session");
        note(&format!(
            "hark: {sessions} may reappear, because a node that may have the connection or a copy did not respond"
        ));
    }
    context.out.show_line(
        &total,
        &format!("deleted {}", counted(total.deleted, "session")),
    )?;

    let outage = total.unavailable.first();
    outage.map_or(Ok(()), |it| Err(incomplete(&it.reason)))
}

pub(super) async fn delete_retained(filter: String, yes: bool, context: &mut Context) -> Outcome {
    let has_wildcard = filter.contains(['+', '#']);
    if has_wildcard && !yes {
        confirm(&format!(
            "all retained messages that match '{}'",
            escaped(&filter)
        ))?;
    }

    let mut total = MqttRetainedDeletedAnswer::default();
    loop {
        let request =
            Request::post(&["admin", "mqtt", "retained", "delete"]).json(&MqttRetainedRequest {
                filter: Some(filter.clone()),
                after: total.next,
                max: PAGE_MAX,
            });
        let page = context.client.call(&request).await;
        let page: MqttRetainedDeletedAnswer = page.inspect_err(|_| note_progress(total.deleted))?;

        total.deleted += page.deleted;
        for topic in page.unavailable {
            if !total.unavailable.contains(&topic) {
                total.unavailable.push(topic);
            }
        }

        total.next = page.next;
        if total.next.is_none() {
            break;
        }
    }

    if !has_wildcard && total == MqttRetainedDeletedAnswer::default() {
        return Err(Failure::not_found(
            "this MQTT name has no retained message; list them with `hark mqtt retained`",
        ));
    }

    context.out.show_line(
        &total,
        &format!("deleted {}", counted(total.deleted, "retained message")),
    )?;
    total.unavailable.first().map_or(Ok(()), |topic| {
        Err(incomplete(&format!(
            "topic '{topic}' could not be read in time"
        )))
    })
}

/// Returns the number of matching sessions, and of those that are online.
async fn count_sessions(
    conditions: &SessionConditions,
    context: &Context,
) -> Outcome<(u64, usize)> {
    let mut all = 0;
    let mut online = 0;
    let mut after = None;
    loop {
        let request = Request::post(&["admin", "mqtt", "sessions"]);
        let request = request.json(&conditions.query(after, PAGE_MAX)).harmless();
        let page: MqttSessionsAnswer = context.client.call(&request).await?;
        if let Some(outage) = page.unavailable.first() {
            let why = format!("the sessions cannot be counted: {}", outage.reason);
            return Err(Failure::new(Exit::Busy, why));
        }
        all += page.sessions.len() as u64;
        online += page.sessions.iter().filter(|it| it.online).count();
        after = page.next;
        if after.is_none() {
            return Ok((all, online));
        }
    }
}

fn confirm(what: &str) -> Outcome {
    if !is_interactive() {
        return Err(Failure::usage(format!(
            "This permanently deletes {what}. To confirm, add --yes."
        )));
    }
    match prompt(&format!("Delete {what}? [y/N]"))?
        .trim()
        .to_lowercase()
        .as_str()
    {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::refused("nothing was deleted")),
    }
}

fn note_progress(deleted: u64) {
    if deleted > 0 {
        note(&format!("hark: {deleted} were deleted before this error"));
    }
}

fn incomplete(why: &str) -> Failure {
    Failure::new(Exit::Busy, format!("some may remain, so try again: {why}"))
}
