//! Provides each run with a system that has no messages.

use std::path::Path;
use std::rc::Rc;

use anyhow::Result;

use crate::programs::Programs;
use crate::run::{Kind, Run};
use crate::system::System;
use crate::{disk, hark, nats, rabbitmq};

/// The source of systems for runs with one cluster size.
///
/// Hark and NATS get new servers for each run. RabbitMQ needs longer to start than to run a load, so its servers stay until the
/// launcher is dropped, and each run gets new queues.
#[derive(Debug)]
pub(crate) struct Launcher<'a> {
    programs: &'a Programs,
    dir: &'a Path,
    rabbitmq: Option<Rc<rabbitmq::Cluster>>,
}

impl<'a> Launcher<'a> {
    /// Creates a launcher whose systems have their data under `dir`.
    pub(crate) const fn new(programs: &'a Programs, dir: &'a Path) -> Self {
        Self {
            programs,
            dir,
            rabbitmq: None,
        }
    }

    /// Returns whether two runs can use the same launcher, without idle servers beside the measured ones.
    pub(crate) fn can_share(a: &Run, b: &Run) -> bool {
        a.nodes == b.nodes && (a.kind == Kind::RabbitMq) == (b.kind == Kind::RabbitMq)
    }

    pub(crate) async fn start(&mut self, run: &Run) -> Result<System> {
        let program = self.programs.of(run)?;
        // Keeps the write-back of the previous run out of this one.
        disk::sync(self.dir)?;

        Ok(match run.kind {
            Kind::RabbitMq => System::RabbitMq(self.create_queues(&program, run).await?),
            kind if kind.is_hark() => {
                System::Hark(hark::Cluster::start(&program, self.dir, run).await?)
            }
            _ => System::Nats(nats::Cluster::start(&program, self.dir, run).await?),
        })
    }

    /// Stops the servers that were kept, so that the next run starts new ones.
    pub(crate) fn stop(&mut self) {
        self.rabbitmq = None;
    }

    async fn create_queues(&mut self, prefix: &Path, run: &Run) -> Result<rabbitmq::Queues> {
        let cluster = match self.rabbitmq.take() {
            Some(cluster) => cluster,
            None => Rc::new(rabbitmq::Cluster::start(prefix, self.dir, run.nodes).await?),
        };
        self.rabbitmq = Some(Rc::clone(&cluster));
        rabbitmq::Queues::create(cluster, run).await
    }
}
