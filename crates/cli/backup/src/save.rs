//! `hark backup`: brings a directory up to date with a running cluster.

mod cut;
mod delayed;
mod groups;
mod sessions;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::path::PathBuf;
use std::time::Duration;

use archive::contents::SavedAccess;
use archive::{
    BackupProgress, ClusterSummary, CopiedLog, CopiedTopic, DataFile, Manifest, Request, Response,
};
use backup_records::calls::{call, describe_cluster, unexpected};
use backup_records::directory::Directory;
use backup_records::log::{self, CopyError, Cut, LogCopier};
use backup_records::meter::Meter;
use backup_records::{Keys, random};
use clap::Args;
use clap::builder::BoolishValueParser;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use hark_client::Client;
use model::{ClusterId, ClusterLineage, NodeId, TopicId, TopicName};
use serde::Serialize;
use sorted::{Order as _, SortedMap, SortedSet};
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use terminal::stop::StopSignal;
use terminal::text::{counted, joined};
use terminal::units::Size;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::in_topic;

/// The number of topics, and of logs, that are copied at once. Each log holds up to a file in memory.
const AT_ONCE: usize = 8;
/// Later passes are incremental, and usually finish before the next compaction.
const PASSES_MAX: usize = 3;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// Options of `hark backup`.
#[derive(Debug, Args)]
pub struct BackupArgs {
    /// Directory of the backup. If it has an earlier one, only the changes are copied.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// File with the key that encrypts the backup. Required if the cluster encrypts its records.
    #[arg(long, env = "HARK_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    pub encryption_key_file: Option<PathBuf>,
    /// Copy all records again. This replaces damaged files, and drops records that the cluster has lost.
    #[arg(long, env = "HARK_BACKUP_FULL", value_parser = BoolishValueParser::new())]
    full: bool,
    /// Drop the topics that the cluster has deleted.
    #[arg(long, env = "HARK_BACKUP_PRUNE", value_parser = BoolishValueParser::new())]
    prune: bool,
}

#[derive(Debug, Serialize)]
struct Summary {
    topics: usize,
    deleted_topics: usize,
    records: u64,
    bytes: u64,
    copied_bytes: u64,
    /// The nodes whose unsent gossip messages the backup lacks.
    unreachable_nodes: Vec<u16>,
    #[serde(skip)]
    is_past_cut: bool,
}

/// The state of one run.
struct Run {
    copier: LogCopier,
    cluster: ClusterId,
    earlier_delayed: SortedMap<TopicId, Vec<DataFile>>,
    unreachable: RefCell<SortedSet<NodeId>>,
}

pub async fn run(args: BackupArgs, keys: Keys, mut context: Context) -> Outcome {
    let cluster = describe_cluster(&context.client, false).await?;
    if cluster.encrypts && keys.is_none() {
        return Err(Failure::config(
            "the cluster encrypts its records, so the backup must be encrypted too; give a key with --encryption-key-file",
        ));
    }
    let directory = Directory::to_write(&args.directory, keys)?;
    let mut summary = update(&context.client, &directory, cluster, args.full, args.prune).await?;
    for _ in 1..PASSES_MAX {
        if summary.is_past_cut {
            note("hark: a topic was compacted during the run; copying the transactions since then");
            let cluster = describe_cluster(&context.client, false).await?;
            let copied_bytes = summary.copied_bytes;
            summary = update(&context.client, &directory, cluster, false, args.prune).await?;
            summary.copied_bytes += copied_bytes;
        }
    }
    if summary.is_past_cut {
        note(
            "hark: warning: a topic was compacted during each pass, so the backup may have a part of a later transaction; run it again",
        );
    }
    context.out.show_text(&summary, || summary.text())
}

/// Makes one pass, which leaves a finished backup.
async fn update(
    client: &Client,
    directory: &Directory,
    cluster: ClusterSummary,
    is_full: bool,
    prunes: bool,
) -> Outcome<Summary> {
    let (previous, changed) = earlier_runs(directory, cluster.id, is_full)?;
    let kept = previous.iter().filter(|_| !is_full);
    let earlier = kept.clone().flat_map(|it| &it.logs);
    let copier = LogCopier {
        client: client.clone(),
        meter: Meter::start("copying", cluster.topics.len(), None),
        earlier: earlier.map(|it| (it.id, it.clone())).collect(),
        changed: RefCell::new(changed.into_iter().map(|it| (it.id, it)).collect()),
        logs_at_once: Semaphore::new(AT_ONCE),
        is_past_cut: Cell::new(false),
        directory: directory.clone(),
    };
    let run = Run {
        copier,
        cluster: cluster.id,
        earlier_delayed: kept
            .filter_map(|it| Some((it.topic.id()?, it.delayed.clone())))
            .collect(),
        unreachable: RefCell::default(),
    };
    let mut manifest = run.until_interrupted(cluster).await?;
    if !prunes {
        let present = SortedSet::from_iter(manifest.topics.iter().map(|it| it.topic.id()));
        let deleted = previous
            .into_iter()
            .filter(|it| !present.contains(&it.topic.id()));
        manifest.topics.extend(deleted.map(|it| CopiedTopic {
            is_deleted: true,
            ..it
        }));
    }
    directory.finish(&manifest)?;
    Ok(run.summary(&manifest))
}

/// Returns the topics of the last finished run, and the logs of unfinished ones.
fn earlier_runs(
    directory: &Directory,
    cluster: ClusterId,
    is_full: bool,
) -> Outcome<(Vec<CopiedTopic>, Vec<CopiedLog>)> {
    let check = |own: ClusterId, is_encrypted: bool| {
        let fault = match own.lineage(cluster) {
            ClusterLineage::Unrelated => format!("is of cluster {own}, not of {cluster}"),
            _ if is_encrypted != directory.encrypts() => {
                "is not encrypted, but a key is given".to_owned()
            }
            _ => return Ok(()),
        };
        Err(Failure::refused(format!(
            "the backup in {} {fault}; use another directory",
            directory.path().display()
        )))
    };
    let (manifest, progress) = (directory.manifest()?, directory.progress());
    // Damaged progress only costs the work of the unfinished runs.
    let progress = if manifest.is_some() || is_full {
        progress.unwrap_or_default()
    } else {
        progress?
    };
    manifest
        .iter()
        .try_for_each(|it| check(it.value.cluster, it.is_encrypted))?;
    progress
        .iter()
        .try_for_each(|it| check(it.value.cluster, it.is_encrypted))?;
    let logs = progress.filter(|_| !is_full).map(|it| it.value.logs);
    Ok((
        manifest.map(|it| it.value.topics).unwrap_or_default(),
        logs.unwrap_or_default(),
    ))
}

impl Run {
    /// Copies the cluster. Saves the progress periodically, and if the run fails.
    async fn until_interrupted(&self, cluster: ClusterSummary) -> Outcome<Manifest> {
        let mut signal = StopSignal::new()?;
        self.save_progress()?;
        let copied = tokio::select! {
            copied = self.copier.meter.during(Box::pin(self.copy(cluster))) => copied,
            saved = self.save_progress_regularly() => saved.map(|never| match never {}),
            _ = signal.next() => Err(Failure::interrupted()),
        };
        if copied.is_err() && self.save_progress().is_ok() {
            note("hark: the backup is not finished; the same command continues it");
        }
        copied
    }

    /// Writes only when a file was added, and takes at most a tenth of the time.
    async fn save_progress_regularly(&self) -> Outcome<Infallible> {
        let (mut saved_bytes, mut pause) = (0, PROGRESS_INTERVAL);
        loop {
            sleep(pause).await;
            if std::mem::replace(&mut saved_bytes, self.copier.meter.bytes()) != saved_bytes {
                let begun = Instant::now();
                self.save_progress()?;
                pause = PROGRESS_INTERVAL.max(begun.elapsed() * 10);
            }
        }
    }

    /// Blocks, so that no write of the file can outlive the run.
    fn save_progress(&self) -> Outcome {
        let logs = self.copier.changed.borrow().values().cloned().collect();
        self.copier.directory.save_progress(&BackupProgress {
            cluster: self.cluster,
            logs,
        })
    }

    async fn copy(&self, cluster: ClusterSummary) -> Outcome<Manifest> {
        // Sessions and groups come first, so that the records include every cursor and commit.
        let sessions = self.copy_sessions().await?;
        let (groups, cut) = cut::read_groups(&self.copier.client).await?;
        let cut = cut.as_ref();
        let access = self.read_access().await?;
        let copies = stream::iter(&cluster.topics).map(|name| async move {
            let copied = Box::pin(self.copy_topic(name, cut)).await;
            self.copier.meter.finish_topic();
            match copied {
                Ok(topic) => Ok(Some(topic)),
                Err(CopyError::Deleted) => Ok(None),
                Err(CopyError::Failed(failure)) => Err(in_topic(name)(failure)),
            }
        });
        let topics: Vec<_> = copies.buffer_unordered(AT_ONCE).try_collect().await?;
        let mut topics = Vec::from_iter(topics.into_iter().flatten());
        topics.order_by(|a, b| a.topic.name.cmp(&b.topic.name));
        Ok(Manifest {
            id: random(),
            cluster: cluster.id,
            begun: cluster.time,
            is_cluster_encrypted: cluster.encrypts,
            queues: groups::distribute(groups, &mut topics),
            topics,
            access,
            sessions,
        })
    }

    async fn read_access(&self) -> Outcome<SavedAccess> {
        match call(&self.copier.client, &Request::ReadAccess).await? {
            Response::Access(access) => Ok(access),
            _ => Err(unexpected()),
        }
    }

    async fn copy_topic(
        &self,
        name: &TopicName,
        cut: Option<&Cut>,
    ) -> Result<CopiedTopic, CopyError> {
        // A message that is delivered after this list was read lies before the ends, or is in the list.
        let mut delayed = self.copy_delayed(name).await?;
        let describe = match cut {
            Some(_) => Request::DescribePastOpen(name.clone()),
            None => Request::DescribeTopic(name.clone()),
        };
        let Response::Topic {
            mut topic,
            at,
            unreachable,
        } = call(&self.copier.client, &describe).await?
        else {
            return Err(unexpected().into());
        };
        self.unreachable.borrow_mut().extend(unreachable);
        self.keep_unlisted(topic.id(), &mut delayed).await?;
        let copies =
            stream::iter(log::plans(&topic, at, cut)).map(|plan| self.copier.copy_log(plan));
        let copies: Vec<_> = copies.buffered(AT_ONCE).try_collect().await?;
        let (logs, extents): (Vec<_>, Vec<_>) = copies.into_iter().unzip();
        for (log, extent) in topic
            .links
            .iter_mut()
            .flat_map(|it| &mut it.logs)
            .zip(extents)
        {
            *log = extent;
        }
        Ok(CopiedTopic {
            topic: *topic,
            copied: at,
            is_deleted: false,
            logs,
            groups: Vec::new(),
            delayed: delayed.files,
        })
    }

    fn summary(&self, manifest: &Manifest) -> Summary {
        let (topics, unreachable) = (&manifest.topics, self.unreachable.borrow());
        if !unreachable.is_empty() {
            note(&format!(
                "hark: warning: the backup lacks the gossip messages that only these nodes have, which did not answer: {}",
                joined(unreachable.iter(), ", ")
            ));
        }
        let deleted_topics = topics.iter().filter(|it| it.is_deleted).count();
        Summary {
            topics: topics.len() - deleted_topics,
            deleted_topics,
            records: topics.iter().map(CopiedTopic::records).sum(),
            bytes: topics
                .iter()
                .flat_map(CopiedTopic::files)
                .chain(&manifest.sessions)
                .map(|it| it.bytes)
                .sum(),
            copied_bytes: self.copier.meter.bytes(),
            unreachable_nodes: unreachable.iter().map(|it| it.0).collect(),
            is_past_cut: self.copier.is_past_cut.get(),
        }
    }
}

impl Summary {
    fn text(&self) -> String {
        let deleted = match self.deleted_topics {
            0 => String::new(),
            count => format!(
                " and {} (--prune drops them)",
                counted(count as u64, "deleted topic")
            ),
        };
        format!(
            "the backup has {}{deleted}, with {} in {}; this run copied {}",
            counted(self.topics as u64, "topic"),
            counted(self.records, "record"),
            Size(self.bytes),
            Size(self.copied_bytes)
        )
    }
}
