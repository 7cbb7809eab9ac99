//! The workloads and systems, and their names.

use std::fmt;

use clap::ValueEnum;

use crate::builds::Build;

/// A workload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Load {
    /// 8 idempotent Kafka producers with `acks=all` and batches of 1,000 messages, or at most 250 KB.
    Produce,
    /// One Kafka consumer reads 1,000 such batches that were just written.
    ConsumeNew,
    /// The same, after the servers' files are evicted from the page cache.
    ConsumeOld,
    /// 16 Java producers commit transactions of two messages.
    Transactions,
    /// 4 Java share consumers accept 1,000 batches that were just written.
    Share,
    /// 16 publishers with 256 messages in flight each.
    Batches,
    /// 64 publishers with one message in flight each.
    Singles,
    /// One connection with 256 single messages in flight; HTTP/1.1 allows only one.
    Stream,
    /// One message every 5 ms, while another publisher sends 20 MB/s of 1 KB messages to another topic or stream.
    Beside,
    /// One message every 2 ms, timed until a waiting reader has it.
    Delivery,
    /// Single messages, and the leader is killed in the middle. Needs three nodes.
    Crash,
    /// 4 workers drain a work queue with takes of 100 jobs.
    Queue,
    /// 64 workers drain a work queue with takes of one job.
    QueueSingles,
    /// 200 readers get the same backlog of 10,000 messages, or at most 10 MB. Needs one node.
    Readers,
    /// One publisher on a fixed schedule, and many subscribers with a connection each.
    FanOut,
    /// 1,000 MQTT publishers with one message in flight each, and one subscriber. Needs one node.
    MqttFanIn,
    /// One MQTT publisher with 64 messages in flight, and 1,000 subscribers. Needs one node.
    MqttFanOut,
    /// 10,000 MQTT sessions reconnect, and each gets a backlog of 10 messages. Needs one node.
    MqttBacklog,
    /// A new MQTT subscriber gets 5,000 retained messages. Needs one node.
    MqttRetained,
    /// The disk writes for ten MQTT messages a second with QoS 0, in at least 20 s. Needs one node.
    MqttTrickle,
    /// The same, and Hark has `--mqtt-linger 1s`.
    MqttLinger,
    /// 1,000 MQTT devices with their own passwords log in at once, while a connected client pings. Needs one node.
    MqttLogins,
    /// The start time and memory of a cluster that serves the Kafka protocol.
    #[value(skip)]
    Servers,
}

/// A system, with its protocol or durability setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum Kind {
    /// Hark over HTTP, with server-sent events for readers; acknowledges after fsync.
    Hark,
    /// Hark with single messages, or the subscribers of fan-out, over a WebSocket.
    HarkSocket,
    /// Hark over gRPC streams, for both publishers and readers. Workers call `Take`.
    HarkGrpc,
    /// Hark over the Kafka protocol.
    HarkKafka,
    /// Hark over MQTT.
    HarkMqtt,
    /// Apache Kafka with its defaults: acknowledges without a sync.
    Kafka,
    /// Apache Kafka with `flush.messages=1`, which syncs every write.
    KafkaSynced,
    /// Core NATS, which neither stores nor acknowledges messages. Only for fan-out.
    NatsCore,
    /// NATS JetStream with its defaults: acknowledges after the write, and syncs every two minutes.
    Nats,
    /// NATS with `sync_interval: always`, which syncs every write.
    NatsSynced,
    /// RabbitMQ's quorum queues with publisher confirms; acknowledges after fsync.
    #[value(name = "rabbitmq")]
    RabbitMq,
    /// Mosquitto with persistence: acknowledges from memory, and saves every 30 minutes.
    Mosquitto,
}

/// One system under one load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Run {
    pub nodes: u16,
    pub load: Load,
    /// Message size in bytes.
    pub size: u32,
    /// Number of partitions, or of NATS streams.
    pub partitions: u32,
    pub fan_out: FanOut,
    pub kind: Kind,
    /// Declared last, so that the builds of one load sort next to each other.
    pub build: Build,
}

/// The parameters of the `fan-out` load.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FanOut {
    pub subscribers: u32,
    /// Published messages per second.
    pub rate: u32,
}

/// A broker with which Hark is compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Peer {
    Kafka,
    Nats,
    RabbitMq,
    Mosquitto,
}

impl Load {
    pub(crate) const fn is_queue(self) -> bool {
        matches!(self, Self::Queue | Self::QueueSingles)
    }

    /// Returns whether the publishers send batches as fast as the servers take them.
    pub(crate) const fn is_bulk(self) -> bool {
        matches!(self, Self::Produce | Self::Batches)
    }

    /// Returns whether the load measures acknowledged writes of healthy servers, with neither Kafka's protocol nor MQTT.
    pub(crate) const fn waits_for_writes(self) -> bool {
        self.is_queue()
            || matches!(
                self,
                Self::Batches | Self::Singles | Self::Stream | Self::Beside | Self::Delivery
            )
    }

    pub(crate) const fn is_kafka_only(self) -> bool {
        self.needs_java() || matches!(self, Self::Produce | Self::ConsumeNew | Self::ConsumeOld)
    }

    pub(crate) const fn is_mqtt(self) -> bool {
        self.is_mosquitto_only()
            || matches!(self, Self::MqttFanIn | Self::MqttFanOut | Self::MqttBacklog)
    }

    const fn is_mosquitto_only(self) -> bool {
        matches!(
            self,
            Self::MqttRetained | Self::MqttTrickle | Self::MqttLinger | Self::MqttLogins
        )
    }

    /// Returns whether this load is part of the comparison with `peer`.
    pub(crate) fn belongs_to(self, peer: Peer) -> bool {
        match peer {
            Peer::Kafka | Peer::Nats => !self.is_mosquitto_only(),
            Peer::RabbitMq => Kind::RabbitMq.supports(self),
            Peer::Mosquitto => true,
        }
    }

    pub(crate) const fn needs_java(self) -> bool {
        matches!(self, Self::Transactions | Self::Share)
    }
}

impl Kind {
    pub(crate) const fn is_hark(self) -> bool {
        matches!(
            self,
            Self::Hark | Self::HarkSocket | Self::HarkGrpc | Self::HarkKafka | Self::HarkMqtt
        )
    }

    /// Returns whether this system is part of the comparison with `peer`.
    pub(crate) fn belongs_to(self, peer: Peer) -> bool {
        match self {
            Self::HarkKafka | Self::Kafka | Self::KafkaSynced => peer == Peer::Kafka,
            Self::Hark | Self::HarkSocket | Self::HarkGrpc => {
                matches!(peer, Peer::Nats | Peer::RabbitMq)
            }
            Self::HarkMqtt => matches!(peer, Peer::Nats | Peer::Mosquitto),
            Self::NatsCore | Self::Nats | Self::NatsSynced => peer == Peer::Nats,
            Self::RabbitMq => peer == Peer::RabbitMq,
            Self::Mosquitto => peer == Peer::Mosquitto,
        }
    }

    pub(crate) const fn supports(self, load: Load) -> bool {
        match self {
            // Not Apache Kafka, whose JVM is cold on new servers, and whose memory is a setting.
            Self::HarkKafka | Self::HarkGrpc if matches!(load, Load::Readers) => true,
            Self::HarkKafka | Self::Kafka | Self::KafkaSynced => {
                load.is_kafka_only() || matches!(load, Load::Delivery | Load::Crash)
            }
            Self::Hark => !load.is_kafka_only() && !load.is_mqtt(),
            Self::HarkMqtt | Self::Mosquitto => load.is_mqtt(),
            Self::Nats | Self::NatsSynced => !load.is_kafka_only() && !load.is_mosquitto_only(),
            Self::RabbitMq => load.waits_for_writes(),
            Self::NatsCore => matches!(load, Load::FanOut),
            Self::HarkSocket => matches!(load, Load::Singles | Load::Crash | Load::FanOut),
            Self::HarkGrpc => {
                load.is_queue()
                    || matches!(
                        load,
                        Load::Singles | Load::Stream | Load::Delivery | Load::FanOut
                    )
            }
        }
    }
}

impl Run {
    /// Returns the run under which a cluster's start time and memory are reported.
    pub(crate) const fn servers(kind: Kind, nodes: u16) -> Self {
        Self {
            nodes,
            load: Load::Servers,
            size: 100,
            partitions: 1,
            fan_out: FanOut::NONE,
            kind,
            build: Build::Main,
        }
    }

    pub(crate) const fn with_load(self, load: Load) -> Self {
        Self { load, ..self }
    }

    pub(crate) const fn with_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    pub(crate) const fn with_build(self, build: Build) -> Self {
        Self { build, ..self }
    }

    /// Returns whether two runs differ only in their build.
    pub(crate) fn is_paired_with(&self, other: &Self) -> bool {
        self.with_build(other.build) == *other
    }

    /// Returns the text to append to the name of the system.
    pub(crate) fn build_suffix(&self) -> String {
        match self.build {
            Build::Main => String::new(),
            build => format!(" ({build})"),
        }
    }

    /// Describes the load with its message size and partitions.
    pub(crate) fn workload(&self) -> String {
        let size = match self.size % 1000 {
            0 => format!("{} KB", self.size / 1000),
            _ => format!("{} B", self.size),
        };
        match (self.load, self.partitions) {
            (Load::Servers, _) => self.load.to_string(),
            (load @ Load::FanOut, _) => {
                let FanOut { subscribers, rate } = self.fan_out;
                format!("{load}, {size}, {rate}/s to {subscribers} subscribers")
            }
            (load, 1) if load.is_kafka_only() => format!("{load}, {size}, 1 partition"),
            (load, 1) => format!("{load}, {size}"),
            (load, count) => format!("{load}, {size}, {count} partitions"),
        }
    }
}

impl FanOut {
    /// The value under all other loads.
    pub(crate) const NONE: Self = Self {
        subscribers: 0,
        rate: 0,
    };
}

impl Peer {
    pub(crate) const ALL: [Self; 4] = [Self::Kafka, Self::Nats, Self::RabbitMq, Self::Mosquitto];

    /// Returns the broker with its default settings.
    pub(crate) const fn kind(self) -> Kind {
        match self {
            Self::Kafka => Kind::Kafka,
            Self::Nats => Kind::Nats,
            Self::RabbitMq => Kind::RabbitMq,
            Self::Mosquitto => Kind::Mosquitto,
        }
    }

    /// Returns the broker with its default settings, and then with a sync for every write if that is a setting.
    pub(crate) const fn kinds(self) -> &'static [Kind] {
        match self {
            Self::Kafka => &[Kind::Kafka, Kind::KafkaSynced],
            Self::Nats => &[Kind::Nats, Kind::NatsSynced],
            Self::RabbitMq => &[Kind::RabbitMq],
            Self::Mosquitto => &[Kind::Mosquitto],
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Hark => "Hark",
            Self::HarkSocket => "Hark, WebSocket",
            Self::HarkGrpc => "Hark, gRPC",
            Self::HarkKafka => "Hark, Kafka protocol",
            Self::HarkMqtt => "Hark, MQTT",
            Self::Kafka => "Kafka",
            Self::KafkaSynced => "Kafka, synced",
            Self::NatsCore => "NATS, core",
            Self::Nats => "NATS",
            Self::NatsSynced => "NATS, synced",
            Self::RabbitMq => "RabbitMQ",
            Self::Mosquitto => "Mosquitto",
        })
    }
}

impl fmt::Display for Load {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Produce => "produce",
            Self::ConsumeNew => "consume new",
            Self::ConsumeOld => "consume old",
            Self::Transactions => "transactions",
            Self::Share => "share consumers",
            Self::Servers => "servers",
            Self::Batches => "batches",
            Self::Singles => "single messages",
            Self::Stream => "one stream",
            Self::Beside => "ack beside 20 MB/s",
            Self::Delivery => "publish to delivery",
            Self::Crash => "leader killed",
            Self::Queue => "work queue, takes of 100",
            Self::QueueSingles => "work queue, takes of 1",
            Self::Readers => "200 readers of a backlog",
            Self::FanOut => "fan-out",
            Self::MqttFanIn => "MQTT, 1,000 publishers",
            Self::MqttFanOut => "MQTT, 1,000 subscribers",
            Self::MqttBacklog => "MQTT, 10,000 sessions reconnect",
            Self::MqttRetained => "MQTT, 5,000 retained messages",
            Self::MqttTrickle => "MQTT, 10/s with QoS 0",
            Self::MqttLinger => "MQTT, 10/s with QoS 0, lingering 1 s",
            Self::MqttLogins => "MQTT, pings during 1,000 logins",
        })
    }
}

impl fmt::Display for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let build = self.build_suffix();
        write!(
            f,
            "{}{build} ×{}: {}",
            self.kind,
            self.nodes,
            self.workload()
        )
    }
}
