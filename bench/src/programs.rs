//! The installed servers.

use std::path::PathBuf;

use anyhow::{Context as _, Result};

use crate::builds::Build;
use crate::run::{Kind, Peer, Run};

/// Paths of the servers. Each is needed only if its system is measured.
#[derive(Debug, clap::Args)]
pub(crate) struct Programs {
    /// A release build of hark.
    #[arg(long, value_name = "FILE")]
    hark: Option<PathBuf>,
    /// The nats-server binary.
    #[arg(long, value_name = "FILE")]
    nats: Option<PathBuf>,
    /// A directory with the jars of Apache Kafka's broker. Needs `java` on the path.
    #[arg(long, value_name = "DIR")]
    kafka: Option<PathBuf>,
    /// A conda environment with the package rabbitmq-server.
    #[arg(long, value_name = "DIR")]
    rabbitmq: Option<PathBuf>,
    /// The mosquitto binary.
    #[arg(long, value_name = "FILE")]
    mosquitto: Option<PathBuf>,
}

impl Programs {
    /// Returns the absolute path of the program or directory that a run measures.
    pub(crate) fn of(&self, run: &Run) -> Result<PathBuf> {
        match run.build {
            Build::Main => self.path(run.kind),
            Build::Other(path) => Ok(path.canonicalize()?),
        }
    }

    /// Returns the absolute path of a system's program or directory.
    pub(crate) fn path(&self, kind: Kind) -> Result<PathBuf> {
        let (path, option) = match kind {
            _ if kind.is_hark() => (&self.hark, "--hark"),
            Kind::Kafka | Kind::KafkaSynced => (&self.kafka, "--kafka"),
            Kind::RabbitMq => (&self.rabbitmq, "--rabbitmq"),
            Kind::Mosquitto => (&self.mosquitto, "--mosquitto"),
            _ => (&self.nats, "--nats"),
        };
        let path = path
            .as_ref()
            .with_context(|| format!("{option} is needed to measure {kind}"))?;
        path.canonicalize()
            .with_context(|| format!("find {}", path.display()))
    }

    /// Returns the peers whose paths were given.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        let kafka = self.kafka.iter().map(|_| Peer::Kafka);
        let nats = self.nats.iter().map(|_| Peer::Nats);
        let rabbitmq = self.rabbitmq.iter().map(|_| Peer::RabbitMq);
        let mosquitto = self.mosquitto.iter().map(|_| Peer::Mosquitto);
        kafka.chain(nats).chain(rabbitmq).chain(mosquitto).collect()
    }
}
