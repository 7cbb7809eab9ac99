//! The options of a node, from the command line, the environment and the settings file.

use std::path::PathBuf;

use clap::builder::BoolishValueParser;
use clap::{Args, ValueEnum};
use door::TrustedProxy;
use door_http::{HostName, Origin};
use hark_client::url::UrlText;
use http_api::PeerAddress;
use model::{NodeId, Site};
use node::storage::Engine;
use node::{KafkaListener, ListenAddress};
use serde::{Deserialize, Deserializer};
use terminal::list::{self, List};
use terminal::units::{Retention, Size, Span};
use user_input::mode::ModeArg;

use crate::SettingSources;
use crate::port_options::{self, PortArg};
use crate::shorthands::HostAndPort;

/// Headings in the help text.
const SECURITY: &str = "TLS and users";
const TOPICS: &str = "Topics and groups";
const CLUSTER: &str = "Cluster";

/// Options of `hark serve` and keys of the table `[serve]`.
#[derive(Debug, Clone, Default, Args, Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case", default)]
pub struct ServeOptions {
    #[command(flatten)]
    #[serde(skip)]
    pub address: HostAndPort,
    /// Directory for records, control data and log files; created if missing [default: ./hark-data,
    /// or ./hark-data-PORT with another --port than 7070].
    #[arg(long, env = "HARK_DATA", value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Address for clients (HTTP, gRPC, Kafka and MQTT); port 0 chooses a free port [default:
    /// 127.0.0.1:7070].
    #[arg(long, env = "HARK_HTTP", value_name = "HOST:PORT")]
    pub http: Option<ListenAddress>,
    /// Extra port for Kafka clients, as in 0.0.0.0:9092, or `off` for none. After `=`, the address
    /// at which they reach it, if that is another one. Can be repeated [default: localhost:9092, or
    /// off with --http].
    #[arg(
        long,
        env = "HARK_KAFKA",
        value_name = "BIND[=ADVERTISED]",
        value_delimiter = ',',
        num_args = 1..
    )]
    #[serde(deserialize_with = "port_options::deserialize")]
    pub kafka: Vec<List<PortArg<KafkaListener>>>,
    /// Extra port for MQTT clients, as in 0.0.0.0:1883, or `off` for none. Can be repeated [default:
    /// localhost:1883, or off with --http].
    #[arg(
        long,
        env = "HARK_MQTT",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        num_args = 1..
    )]
    #[serde(deserialize_with = "port_options::deserialize")]
    pub mqtt: Vec<List<PortArg<ListenAddress>>>,
    /// Time for which MQTT messages with QoS 0 may wait to share one write to the disk, up to 10s;
    /// subscribers get them that much later [default: 0s].
    #[arg(long, env = "HARK_MQTT_LINGER", value_name = "DURATION")]
    pub mqtt_linger: Option<Span>,
    /// Publish the connects, disconnects and refusals of MQTT clients in the topic `mqtt-events`.
    #[arg(long, env = "HARK_MQTT_EVENTS", value_parser = BoolishValueParser::new())]
    pub mqtt_events: bool,
    /// Host name that clients may use for this node besides names without a dot, IP addresses and
    /// --advertise; `*.example.com` allows all names below, `*` every name. Can be repeated.
    #[arg(
        long,
        env = "HARK_ALLOW_HOST",
        value_name = "NAME",
        value_delimiter = ',',
        num_args = 1..
    )]
    #[serde(deserialize_with = "list::deserialize")]
    pub allow_host: Vec<List<HostName>>,
    /// Site or app whose web pages may use the node, as in https://app.example,
    /// `https://*.example.com` or capacitor://localhost; can be repeated.
    #[arg(
        long,
        env = "HARK_ALLOW_ORIGIN",
        value_name = "ORIGIN",
        value_delimiter = ',',
        num_args = 1..
    )]
    #[serde(deserialize_with = "list::deserialize")]
    pub allow_origin: Vec<List<Origin>>,
    /// Do not serve the web console at /ui/.
    #[arg(long, env = "HARK_NO_UI", value_parser = BoolishValueParser::new())]
    pub no_ui: bool,
    /// Address or range (10.0.0.0/24) of a reverse proxy whose X-Forwarded-For header names the
    /// client; can be repeated.
    #[arg(
        long,
        env = "HARK_TRUSTED_PROXY",
        value_name = "ADDRESS",
        value_delimiter = ',',
        num_args = 1..
    )]
    #[serde(deserialize_with = "list::deserialize")]
    pub trusted_proxy: Vec<List<TrustedProxy>>,
    /// Address or range (10.0.0.0/24) of a TCP proxy whose PROXY protocol header names the client,
    /// on all ports for clients; can be repeated.
    #[arg(
        long,
        env = "HARK_PROXY_PROTOCOL",
        value_name = "ADDRESS",
        value_delimiter = ',',
        num_args = 1..
    )]
    #[serde(deserialize_with = "list::deserialize")]
    pub proxy_protocol: Vec<List<TrustedProxy>>,
    /// Storage engine, chosen at the first start of a data directory [default: log].
    #[arg(long, env = "HARK_STORE", value_name = "ENGINE")]
    pub store: Option<EngineArg>,
    /// Name of this node: lists show it, commands accept it instead of the id, and the log file
    /// is named after it [default: its --id, or node].
    #[arg(long, env = "HARK_NODE_NAME", value_name = "NAME")]
    #[serde(deserialize_with = "name")]
    pub node_name: Option<String>,
    /// Encrypt records with the keys in this file (not readable for other users, one key per line
    /// as `ID:64 hexadecimal digits`). HARK_STORAGE_KEY can hold the same text instead.
    #[arg(long, env = "HARK_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    pub encryption_key_file: Option<PathBuf>,
    /// Join a cluster whose nodes encrypt their records, although this node has no key and stores
    /// them in the clear.
    #[arg(long, env = "HARK_ALLOW_UNENCRYPTED", value_parser = BoolishValueParser::new())]
    pub allow_unencrypted: bool,
    /// Certificate for clients (PEM, followed by intermediate ones). The files for TLS are read again
    /// when they change.
    #[arg(help_heading = SECURITY, long, env = "HARK_TLS_CERT", value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert (PEM, not readable for other users).
    #[arg(help_heading = SECURITY, long, env = "HARK_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// Let clients log in with certificates that the authorities in this file have signed; the common
    /// name is the user.
    #[arg(help_heading = SECURITY, long, env = "HARK_TLS_CLIENT_CA", value_name = "FILE")]
    pub tls_client_ca: Option<PathBuf>,
    /// Refuse clients that do not use TLS; otherwise both share the port.
    #[arg(help_heading = SECURITY, long, env = "HARK_TLS_ONLY", value_parser = BoolishValueParser::new())]
    pub tls_only: bool,
    /// Refuse clients that do not log in, also before the first user is added.
    #[arg(help_heading = SECURITY, long, env = "HARK_REQUIRE_LOGIN", value_parser = BoolishValueParser::new())]
    pub require_login: bool,
    /// Add the administrator in this file (NAME:PASSWORD) if the cluster has no user.
    #[arg(help_heading = SECURITY, long, env = "HARK_FIRST_USER_FILE", value_name = "FILE")]
    pub first_user_file: Option<PathBuf>,
    /// Refuse messages for topics that do not exist, instead of creating them.
    #[arg(help_heading = TOPICS, long, env = "HARK_NO_AUTO_CREATE_TOPICS", value_parser = BoolishValueParser::new())]
    pub no_auto_create_topics: bool,
    /// Partitions of a new topic, unless set [default: 1].
    #[arg(help_heading = TOPICS, long, env = "HARK_DEFAULT_PARTITIONS", value_name = "N")]
    pub default_partitions: Option<u32>,
    /// Mode of a new topic, unless set: `leader` or `gossip` [default: leader].
    #[arg(help_heading = TOPICS, long, env = "HARK_DEFAULT_MODE", value_name = "MODE")]
    pub default_mode: Option<ModeArg>,
    /// Copies of each partition of a new topic, unless set; at most one on each node [default: 3].
    #[arg(help_heading = TOPICS, long, env = "HARK_DEFAULT_REPLICATION_FACTOR", value_name = "N")]
    pub default_replication_factor: Option<u16>,
    /// Time to keep records, unless the topic sets it [default: no limit].
    #[arg(help_heading = TOPICS, long, env = "HARK_RETENTION", value_name = "DURATION")]
    pub retention: Option<Retention>,
    /// Bytes to keep in each partition, unless the topic sets it [default: no limit].
    #[arg(help_heading = TOPICS, long, env = "HARK_RETENTION_BYTES", value_name = "SIZE")]
    pub retention_bytes: Option<Size>,
    /// Size of a segment file, unless the topic sets it [default: 256MiB].
    #[arg(help_heading = TOPICS, long, env = "HARK_SEGMENT_BYTES", value_name = "SIZE")]
    pub segment_bytes: Option<Size>,
    /// Maximum batch size, unless the topic sets it [default: 1MiB, and 64KiB for keys and
    /// headers].
    #[arg(help_heading = TOPICS, long, env = "HARK_MAX_MESSAGE_BYTES", value_name = "SIZE")]
    pub max_message_bytes: Option<Size>,
    /// Interval at which old records are deleted [default: 30s].
    #[arg(help_heading = TOPICS, long, env = "HARK_RETENTION_INTERVAL", value_name = "DURATION")]
    pub retention_interval: Option<Span>,
    /// Time to keep the commits of a group without members [default: 7d].
    #[arg(help_heading = TOPICS, long, env = "HARK_COMMIT_RETENTION", value_name = "DURATION")]
    pub commit_retention: Option<Retention>,
    /// Time that a new group waits for more members [default: 200ms].
    #[arg(help_heading = TOPICS, long, env = "HARK_REBALANCE_DELAY", value_name = "DURATION")]
    pub rebalance_delay: Option<Span>,
    /// Join a cluster with this file from `hark node invite` or `hark init`. The data directory keeps its
    /// certificate and settings, so later starts do not need it.
    #[arg(help_heading = CLUSTER, long, env = "HARK_JOIN", value_name = "FILE")]
    pub join: Option<PathBuf>,
    /// Id of this node: decimal (3), binary (011, 0b11), or its name in the peers file
    /// [default: the one in its certificate, or the lowest that is free].
    #[arg(help_heading = CLUSTER, long, env = "HARK_ID", value_name = "ID")]
    #[serde(deserialize_with = "id")]
    pub id: Option<String>,
    /// Like --id. With three binary digits, --port and no peers, the peers are the nodes 000 to 111 on
    /// the neighbouring ports.
    #[arg(help_heading = CLUSTER, long = "node_id", alias = "node-id", value_name = "ID")]
    #[serde(skip)]
    pub node_id: Option<String>,
    /// Let the cluster choose an id that begins with these binary digits, as in 01xx.
    #[arg(help_heading = CLUSTER, long, env = "HARK_SITE", value_name = "PREFIX")]
    #[serde(deserialize_with = "parsed")]
    pub site: Option<Site>,
    /// The other nodes, by their client or peer addresses; separated by spaces or commas. A name
    /// stands for all its addresses, and the port is 7946 if left out.
    #[arg(help_heading = CLUSTER, long,
        env = "HARK_PEERS",
        value_name = "HOST:PORT",
        value_delimiter = ',',
        num_args = 1..
    )]
    #[serde(deserialize_with = "list::deserialize")]
    pub peers: Vec<List<PeerAddress>>,
    /// File that names all nodes and their addresses: {"A": ["host", port], …}; may have
    /// comments.
    #[arg(help_heading = CLUSTER, long, alias = "peer_addrs_config", env = "HARK_PEERS_FILE", value_name = "FILE")]
    pub peers_file: Option<PathBuf>,
    /// Discovery service that knows the other nodes (see `hark discovery`).
    #[arg(help_heading = CLUSTER, long, env = "HARK_DISCOVERY", value_name = "URL", hide_env_values = true)]
    pub discovery: Option<UrlText>,
    /// Found a cluster if no peer has one, without waiting for silent peers.
    #[arg(help_heading = CLUSTER, long, env = "HARK_BOOTSTRAP", value_parser = BoolishValueParser::new())]
    pub bootstrap: bool,
    /// Run as an edge node, which may often be away: it only connects to --peers, and no other node
    /// depends on it.
    #[arg(help_heading = CLUSTER, long, env = "HARK_EDGE", value_parser = BoolishValueParser::new())]
    pub edge: bool,
    /// Address for other nodes, TCP and UDP; port 0 chooses a free port [default: from the
    /// peers file or --advertise, else 127.0.0.1:7946, or --port plus 876, or a free port if that is taken].
    #[arg(help_heading = CLUSTER, long, env = "HARK_PEER_ADDRESS", value_name = "HOST:PORT")]
    pub peer_address: Option<ListenAddress>,
    /// Host name or address at which other nodes and clients reach this node [default: the address
    /// it listens on].
    #[arg(help_heading = CLUSTER, long, env = "HARK_ADVERTISE", value_name = "HOST")]
    pub advertise: Option<String>,
    /// Address at which clients reach this node, if that is another one: a published port of a
    /// container, or a public address [default: the host of --advertise and the port of --http].
    #[arg(help_heading = CLUSTER, long, env = "HARK_ADVERTISE_HTTP", value_name = "HOST:PORT")]
    pub advertise_http: Option<String>,
    /// Failure domain of this node, such as a rack; copies are spread over different ones.
    #[arg(help_heading = CLUSTER, long, env = "HARK_RACK", value_name = "NAME")]
    #[serde(deserialize_with = "name")]
    pub rack: Option<String>,
    /// Time for which a node may be silent without counting as failed, from 300ms to 1m; raise it
    /// for busy machines or slow links [default: 300ms].
    #[arg(help_heading = CLUSTER, long, env = "HARK_FAILURE_TIMEOUT", value_name = "DURATION")]
    pub failure_timeout: Option<Span>,
    /// Time for which a node must be down before its replicas are rebuilt on other nodes
    /// [default: 15m].
    #[arg(help_heading = CLUSTER, long, env = "HARK_REBUILD_AFTER", value_name = "DURATION")]
    pub rebuild_after: Option<Span>,
    /// Bytes per second at which this node copies such replicas [default: 50MiB].
    #[arg(help_heading = CLUSTER, long, env = "HARK_REBUILD_RATE", value_name = "SIZE")]
    pub rebuild_rate: Option<Size>,
    /// Bytes per second at which this node checks its stored messages for damage; 0 turns that off
    /// [default: 4MiB].
    #[arg(help_heading = CLUSTER, long, env = "HARK_SCRUB_RATE", value_name = "SIZE")]
    pub scrub_rate: Option<Size>,
    /// Directory with the certificate and the key of the cluster (see `hark init`).
    #[arg(help_heading = CLUSTER, long, env = "HARK_CLUSTER_DIR", value_name = "DIR")]
    pub cluster_dir: Option<PathBuf>,
    /// Log level: error, warn, info, debug or trace, or by module as in `info,broker=debug`
    /// [default: info].
    #[arg(long, env = "HARK_LOG_LEVEL", value_name = "FILTER")]
    pub log_level: Option<String>,
    /// Run the checks of a start (settings, ports, id, keys, data directory), and exit. The ports and
    /// the directory of the running node with this process id count as free.
    #[arg(long, value_name = "PID")]
    #[serde(skip)]
    pub check: Option<Option<u32>>,
    /// The peer port to prefer if no address is given for it.
    #[arg(skip)]
    #[serde(skip)]
    pub peer_port: Option<u16>,
    /// True if the node has accepted an invitation to an existing cluster.
    #[arg(skip)]
    #[serde(skip)]
    pub is_invited_to_cluster: bool,
    #[arg(skip)]
    #[serde(skip)]
    pub sources: SettingSources,
}

/// The value of `--store`.
#[derive(Debug, Clone, Copy, ValueEnum, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum EngineArg {
    /// A shared journal and segment files (fast).
    Log,
    /// One SQLite file (easy to copy).
    Sqlite,
}

impl EngineArg {
    pub const fn engine(self) -> Engine {
        match self {
            Self::Log => Engine::Log,
            Self::Sqlite => Engine::Sqlite,
        }
    }
}

impl ServeOptions {
    pub(crate) fn warn_of_unclear_units(&self) {
        let retentions = [
            (self.retention, "retention"),
            (self.commit_retention, "commit-retention"),
        ];
        for (retention, name) in retentions {
            retention.inspect(|it| it.warn_if_unclear(name));
        }
        self.retention_bytes.inspect(|it| it.warn_if_tiny());
    }

    pub fn data_directory(&self) -> PathBuf {
        let data = self.data.clone();
        data.unwrap_or_else(|| crate::plan::DATA_DEFAULT.into())
    }

    /// Returns true if an option names other nodes, or a source of them.
    pub(crate) const fn names_peers(&self) -> bool {
        !self.peers.is_empty() || self.peers_file.is_some() || self.discovery.is_some()
    }

    /// Merges two sets of options. Values in `self` take precedence.
    pub fn over(self, fallback: Self) -> Self {
        Self {
            data: self.data.or(fallback.data),
            http: self.http.or(fallback.http),
            kafka: list_or(self.kafka, fallback.kafka),
            mqtt: list_or(self.mqtt, fallback.mqtt),
            mqtt_linger: self.mqtt_linger.or(fallback.mqtt_linger),
            mqtt_events: self.mqtt_events || fallback.mqtt_events,
            allow_host: list_or(self.allow_host, fallback.allow_host),
            allow_origin: list_or(self.allow_origin, fallback.allow_origin),
            no_ui: self.no_ui || fallback.no_ui,
            trusted_proxy: list_or(self.trusted_proxy, fallback.trusted_proxy),
            proxy_protocol: list_or(self.proxy_protocol, fallback.proxy_protocol),
            store: self.store.or(fallback.store),
            node_name: self.node_name.or(fallback.node_name),
            encryption_key_file: self.encryption_key_file.or(fallback.encryption_key_file),
            allow_unencrypted: self.allow_unencrypted || fallback.allow_unencrypted,
            tls_cert: self.tls_cert.or(fallback.tls_cert),
            tls_key: self.tls_key.or(fallback.tls_key),
            tls_client_ca: self.tls_client_ca.or(fallback.tls_client_ca),
            tls_only: self.tls_only || fallback.tls_only,
            require_login: self.require_login || fallback.require_login,
            first_user_file: self.first_user_file.or(fallback.first_user_file),
            no_auto_create_topics: self.no_auto_create_topics || fallback.no_auto_create_topics,
            default_partitions: self.default_partitions.or(fallback.default_partitions),
            default_mode: self.default_mode.or(fallback.default_mode),
            default_replication_factor: self
                .default_replication_factor
                .or(fallback.default_replication_factor),
            retention: self.retention.or(fallback.retention),
            retention_bytes: self.retention_bytes.or(fallback.retention_bytes),
            segment_bytes: self.segment_bytes.or(fallback.segment_bytes),
            max_message_bytes: self.max_message_bytes.or(fallback.max_message_bytes),
            retention_interval: self.retention_interval.or(fallback.retention_interval),
            commit_retention: self.commit_retention.or(fallback.commit_retention),
            rebalance_delay: self.rebalance_delay.or(fallback.rebalance_delay),
            join: self.join.or(fallback.join),
            id: self.id.or(fallback.id),
            site: self.site.or(fallback.site),
            peers: list_or(self.peers, fallback.peers),
            peers_file: self.peers_file.or(fallback.peers_file),
            discovery: self.discovery.or(fallback.discovery),
            bootstrap: self.bootstrap || fallback.bootstrap,
            rebuild_after: self.rebuild_after.or(fallback.rebuild_after),
            rebuild_rate: self.rebuild_rate.or(fallback.rebuild_rate),
            scrub_rate: self.scrub_rate.or(fallback.scrub_rate),
            edge: self.edge || fallback.edge,
            peer_address: self.peer_address.or(fallback.peer_address),
            advertise: self.advertise.or(fallback.advertise),
            advertise_http: self.advertise_http.or(fallback.advertise_http),
            rack: self.rack.or(fallback.rack),
            failure_timeout: self.failure_timeout.or(fallback.failure_timeout),
            cluster_dir: self.cluster_dir.or(fallback.cluster_dir),
            log_level: self.log_level.or(fallback.log_level),
            address: self.address,
            node_id: self.node_id,
            peer_port: self.peer_port,
            is_invited_to_cluster: self.is_invited_to_cluster,
            check: self.check,
            sources: self.sources.over(fallback.sources),
        }
    }
}

fn list_or<T>(list: Vec<T>, fallback: Vec<T>) -> Vec<T> {
    if list.is_empty() { fallback } else { list }
}

/// A name in the settings file, where a numeric name needs no quotes.
#[derive(Deserialize)]
#[serde(untagged, expecting = "write a text, or a whole number")]
enum Name {
    Number(u64),
    Text(String),
}

fn name<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let name = Option::<Name>::deserialize(deserializer)?;
    Ok(name.map(|name| match name {
        Name::Number(number) => number.to_string(),
        Name::Text(text) => text,
    }))
}

/// Reads an id. An unquoted number is always decimal, even if the same digits in quotes would be binary.
fn id<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    let name = Option::<Name>::deserialize(deserializer)?;
    Ok(name.map(|name| match name {
        Name::Number(number) => match u16::try_from(number) {
            Ok(id) => NodeId(id).argument().to_string(),
            Err(_) => number.to_string(),
        },
        Name::Text(text) => text,
    }))
}

fn parsed<'de, D: Deserializer<'de>, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    T: std::str::FromStr<Err: std::fmt::Display>,
{
    let text = name(deserializer)?;
    text.map(|text| text.parse().map_err(serde::de::Error::custom))
        .transpose()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_shared_list_of_serve_variables_matches_the_options() {
        let serve = ServeOptions::augment_args(clap::Command::new("serve"));
        let names = serve
            .get_arguments()
            .filter_map(|it| it.get_env()?.to_str());
        let names = Vec::from_iter(names.chain([crate::plan::KEY_VARIABLE]));
        assert_eq!(names, terminal::serve_variables::all());
    }
}
