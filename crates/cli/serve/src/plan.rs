//! Turns options into a [`NodePlan`]: applies defaults, reads key files, and rejects invalid values.

mod access;
mod cluster;
mod keys;
mod shared;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::Duration;

use broker::BrokerOptions;
use http_api::PeerAddress;
use memory::MemoryPlan;
use model::limits::{PARTITIONS_PER_TOPIC_MAX, REPLICAS_MAX};
use node::storage::Engine;
use node::{FAILURE_TIMEOUT_DEFAULT, ListenAddress, NodePlan};
use terminal::exit::{Failure, Outcome};
use terminal::list::elements;
use terminal::units::Span;
use user_input::mode::ModeArg;
use user_input::peers_file;

pub(crate) use self::cluster::discovery;
#[cfg(test)]
pub(crate) use self::keys::KEY_VARIABLE;
pub use self::keys::storage_keys;
pub(crate) use self::keys::{KeyVariables, node_keys, with_passphrase_advice};
use crate::{EngineArg, ServeOptions, port_options};

pub(crate) const DATA_DEFAULT: &str = "hark-data";
pub(crate) const HTTP_DEFAULT: ListenAddress =
    ListenAddress::Ip(SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7070));
pub(crate) const NODE_NAME_DEFAULT: &str = "node";
const FAILURE_TIMEOUT_MAX: Duration = Duration::from_secs(60);
/// The minimum rebuild and scrub rate, in bytes per second. A lower rate is probably a number that lacks its unit.
const RATE_MIN: u64 = 4 << 10;
const MQTT_LINGER_MAX: Duration = Duration::from_secs(10);
/// A shorter interval would be a busy loop.
const RETENTION_INTERVAL_MIN: Duration = Duration::from_millis(100);

pub(crate) fn plan(mut options: ServeOptions, variables: KeyVariables) -> Outcome<NodePlan> {
    options.apply_host_and_port()?;
    let data = options.data_directory();
    let broker = broker_options(&options)?;
    let cluster = cluster::plan(&options)?;
    let access = access::plan(&options)?;
    let shared_settings = shared::settings(&options);
    let sealer = node_keys(&options, variables)?;

    // Remove the prefix `0d`, which marks a decimal id and is not part of the name.
    let listed = cluster.entry.as_ref().map(|entry| entry.name.clone());
    let id = listed.or(options.id).map(|id| match id.strip_prefix("0d") {
        Some(digits) => digits.to_owned(),
        None => id,
    });
    let name = options.node_name.or(id);
    // Without `--node-name`, the text of `--id` names the node, unless that text is just the decimal id.
    let is_own_id = |name: &String| cluster.wanted.is_some_and(|id| id.to_string() == *name);
    let node_name = name.clone().filter(|name| !is_own_id(name));
    let name = name.unwrap_or_else(|| NODE_NAME_DEFAULT.to_owned());
    check_name(&name)?;

    let advertised_http = options
        .advertise_http
        .as_deref()
        .map(client_address)
        .transpose()?;
    let kafka = port_options::kafka(&elements(&options.kafka), options.http.is_some())?;
    let mqtt = port_options::mqtt(&elements(&options.mqtt), options.http.is_some())?;
    let http = options.http.unwrap_or(HTTP_DEFAULT);

    let advertised = [
        http.name(),
        cluster.bind.name(),
        cluster.advertise.as_deref(),
        advertised_http.as_ref().map(PeerAddress::host),
    ];
    let advertised = advertised.into_iter().filter_map(|it| it?.parse().ok());

    Ok(NodePlan {
        data,
        hosts: elements(&options.allow_host)
            .into_iter()
            .chain(advertised)
            .collect(),
        http,
        advertised_http,
        kafka,
        mqtt,
        origins: elements(&options.allow_origin),
        serves_console: !options.no_ui,
        trusted_proxies: elements(&options.trusted_proxy),
        proxy_protocol: elements(&options.proxy_protocol),
        access,
        engine: options.store.map_or(Engine::Log, EngineArg::engine),
        name,
        sealer,
        allows_unencrypted: options.allow_unencrypted,
        shared_settings,
        failure_timeout: failure_timeout(options.failure_timeout)?,
        cluster,
        broker: BrokerOptions {
            node_name,
            ..broker
        },
    })
}

fn broker_options(options: &ServeOptions) -> Outcome<BrokerOptions> {
    let defaults = BrokerOptions::default();
    let topic_defaults = topic_defaults(options)?;
    let time = |given: Option<Span>, default| given.map_or(default, |span| span.0);
    let broker = BrokerOptions {
        node_name: None,
        names_nodes_in_messages: true,
        auto_create_topics: !options.no_auto_create_topics,
        default_partitions: options
            .default_partitions
            .unwrap_or(defaults.default_partitions),
        default_copies: options
            .default_replication_factor
            .unwrap_or(defaults.default_copies),
        default_mode: options
            .default_mode
            .map_or(defaults.default_mode, ModeArg::mode),
        commit_retention: time(
            options.commit_retention.map(|it| it.span),
            defaults.commit_retention,
        ),
        retention_interval: time(options.retention_interval, defaults.retention_interval),
        initial_rebalance_delay: time(options.rebalance_delay, defaults.initial_rebalance_delay),
        rebuild_after: time(options.rebuild_after, defaults.rebuild_after),
        rebuild_rate: options
            .rebuild_rate
            .map_or(defaults.rebuild_rate, |it| it.0),
        scrub_rate: options.scrub_rate.map_or(defaults.scrub_rate, |it| it.0),
        mqtt_linger: time(options.mqtt_linger, defaults.mqtt_linger),
        topic_defaults,
        mqtt_events: options.mqtt_events,
        memory: MemoryPlan::now(),
        ..defaults
    };

    let partitions = broker.default_partitions;
    let copies = broker.default_copies;
    let why = if !(1..=PARTITIONS_PER_TOPIC_MAX).contains(&partitions) {
        format!("default-partitions {partitions}: a topic has 1 to {PARTITIONS_PER_TOPIC_MAX}")
    } else if !(1..=REPLICAS_MAX).contains(&usize::from(copies)) {
        format!("default-replication-factor {copies}: a partition has 1 to {REPLICAS_MAX} copies")
    } else if broker.retention_interval < RETENTION_INTERVAL_MIN {
        let [span, least] = [broker.retention_interval, RETENTION_INTERVAL_MIN].map(Span);
        format!("retention-interval {span}: must be {least} or more")
    } else if broker.mqtt_linger > MQTT_LINGER_MAX {
        let [span, most] = [broker.mqtt_linger, MQTT_LINGER_MAX].map(Span);
        format!("mqtt-linger {span}: must be {most} or less")
    } else if broker.rebuild_rate < RATE_MIN {
        format!("rebuild-rate {}: must be 4KiB or more", broker.rebuild_rate)
    } else if (1..RATE_MIN).contains(&broker.scrub_rate) {
        format!(
            "scrub-rate {}: must be 0, or 4KiB or more",
            broker.scrub_rate
        )
    } else {
        return Ok(broker);
    };
    Err(Failure::config(why))
}

/// Parses `--advertise-http`. The port is required, because `PeerAddress` would default to the peer port.
fn client_address(text: &str) -> Outcome<PeerAddress> {
    let has_port = |it: &PeerAddress| it.to_string().eq_ignore_ascii_case(text.trim());
    let address = text.parse().ok().filter(has_port);
    address.ok_or_else(|| {
        Failure::config(format!(
            "advertise-http '{text}': write HOST:PORT, as in hark.example.com:7070"
        ))
    })
}

fn topic_defaults(options: &ServeOptions) -> Outcome<broker::TopicSettings> {
    let defaults = broker::TopicSettings {
        retention: options.retention.map(|it| it.span.0),
        retention_bytes: options.retention_bytes.map(|size| size.0),
        segment_bytes: options.segment_bytes.map(|size| size.0),
        // Saturate on overflow; the check below rejects the value.
        max_message_bytes: options
            .max_message_bytes
            .map(|size| usize::try_from(size.0).unwrap_or(usize::MAX)),
    };
    match defaults.check() {
        Ok(()) => Ok(defaults),
        Err(error) => Err(Failure::config(format!("defaults for topics: {error}"))),
    }
}

/// Checks the node's name, which becomes part of a file name.
fn check_name(name: &str) -> Outcome {
    if peers_file::check_name(name).is_ok() && !name.starts_with('.') {
        return Ok(());
    }
    Err(Failure::config(format!(
        "node-name '{name}': 1 to 64 letters, digits, '.', '_' or '-', not beginning with '.'"
    )))
}

fn failure_timeout(span: Option<Span>) -> Outcome<Duration> {
    let least = Span(FAILURE_TIMEOUT_DEFAULT);
    let most = Span(FAILURE_TIMEOUT_MAX);
    let span = span.unwrap_or(least);
    if (least.0..=most.0).contains(&span.0) {
        return Ok(span.0);
    }
    Err(Failure::config(format!(
        "failure-timeout {span}: must be between {least} and {most}"
    )))
}
