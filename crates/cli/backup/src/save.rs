//! `hark backup`: brings a directory up to date with a running cluster.
//!
//! A *run* is one execution of the command. If a part of the cluster is unavailable, the backup keeps that part's state
//! from the last run, and the command reports the backup as incomplete.

mod cut;
mod delayed;
mod groups;
mod kept;
mod sessions;
mod summary;
mod topic;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::fmt::Display;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use archive::contents::SavedAccess;
use archive::{
    BackupProgress, ClusterSummary, CopiedLog, CopiedTopic, Manifest, Request, Response,
};
use backup_records::calls::{BackupClient, Transport, describe_source, unexpected};
use backup_records::directory::Directory;
use backup_records::log::{CopyError, LogCopier};
use backup_records::meter::ProgressMeter;
use backup_records::{Keys, random};
use clap::Args;
use clap::builder::BoolishValueParser;
use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use model::{ClusterId, ClusterLineage, NodeId, Timestamp, TopicId};
use sorted::{Order as _, SortedMap, SortedSet};
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use terminal::stop::StopSignal;
use terminal::units::Span;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use self::summary::BackupSummary;

/// The number of topics, and of logs, that are copied at once. Copying a log buffers up to one backup file in memory.
const AT_ONCE: usize = 8;
/// The maximum number of passes over the cluster.
///
/// A pass is repeated if compaction forced it to copy records from after its consistent [`cut`]. Later passes are
/// incremental, and usually finish before the next compaction.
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
    /// Drop the topics that the cluster has deleted, and the earlier states of those whose records were deleted.
    #[arg(long, env = "HARK_BACKUP_PRUNE", value_parser = BoolishValueParser::new())]
    prune: bool,
    /// How long to wait for an unavailable partition or coordinator, before continuing without it.
    #[arg(
        long,
        env = "HARK_BACKUP_RETRY_FOR",
        value_name = "DURATION",
        default_value = "1m"
    )]
    retry_for: Span,
}

/// The settings of one pass over the cluster.
#[derive(Debug, Clone, Copy)]
struct PassOptions {
    is_full: bool,
    prunes: bool,
    retry_for: Duration,
}

/// The state of one pass over the cluster.
struct Run {
    copier: LogCopier,
    cluster: ClusterId,
    /// True if no majority of the cluster's voters is reachable, so that the server may not know the latest changes of
    /// topics, users and rules.
    is_stale: bool,
    previous: Option<Manifest>,
    /// The index of each topic in the topics of `previous`. If that manifest also keeps earlier states of a topic (see
    /// [`kept`]), it is the index of the newest.
    previous_topics: SortedMap<TopicId, usize>,
    unreachable: RefCell<SortedSet<NodeId>>,
    /// The last time at which records of each topic may have been deleted other than by retention.
    deletions: RefCell<SortedMap<TopicId, Timestamp>>,
}

pub async fn run(args: BackupArgs, keys: Keys, mut context: Context) -> Outcome {
    let (cluster, is_stale) = describe_source(&context.client).await?;
    if cluster.encrypts && keys.is_none() {
        return Err(Failure::config(
            "the cluster encrypts its records, so the backup must be encrypted too; give a key with --encryption-key-file",
        ));
    }

    let directory = Directory::to_write(&args.directory, keys)?;
    let transport: Arc<dyn Transport> = Arc::new(context.client.clone());
    let mut signal = StopSignal::new()?;
    let mut pass = PassOptions {
        is_full: args.full,
        prunes: args.prune,
        retry_for: args.retry_for.0,
    };

    let interrupt = Box::pin(signal.next().map(drop));
    let mut summary = update(&transport, &directory, cluster, is_stale, pass, interrupt).await?;
    pass.is_full = false;
    for _ in 1..PASSES_MAX {
        if summary.is_past_cut {
            note("hark: a topic was compacted during the run; copying the transactions since then");
            let (cluster, is_stale) = describe_source(&context.client).await?;
            let copied_bytes = summary.copied_bytes;
            let interrupt = Box::pin(signal.next().map(drop));
            summary = update(&transport, &directory, cluster, is_stale, pass, interrupt).await?;
            summary.copied_bytes += copied_bytes;
        }
    }
    summary.show(&mut context.out)
}

/// Runs one backup pass, without command-line options and without printing a summary. Returns the ways in which the
/// backup is incomplete or inconsistent.
pub async fn back_up(
    transport: Arc<dyn Transport>,
    directory: &Directory,
    cluster: ClusterSummary,
    retry_for: Duration,
) -> Outcome<Vec<String>> {
    let pass = PassOptions {
        is_full: false,
        prunes: false,
        retry_for,
    };
    let never = Box::pin(std::future::pending());
    let summary = update(&transport, directory, cluster, false, pass, never).await?;
    Ok(summary.problems)
}

/// Runs one pass over the cluster, after which the directory holds a finished backup.
async fn update(
    transport: &Arc<dyn Transport>,
    directory: &Directory,
    cluster: ClusterSummary,
    is_stale: bool,
    pass: PassOptions,
    interrupt: LocalBoxFuture<'_, ()>,
) -> Outcome<BackupSummary> {
    let (previous, changed) = earlier_runs(directory, cluster.id, pass.is_full)?;
    // A manifest lists the newest state of a topic first. Iterate in reverse, so that the newest state comes last and
    // overwrites the older ones in the maps below.
    let topics = previous
        .iter()
        .flat_map(|it| it.topics.iter().enumerate().rev());
    let earlier = topics
        .clone()
        .filter(|_| !pass.is_full)
        .flat_map(|(_, it)| &it.logs);

    let copier = LogCopier {
        client: BackupClient::new(Arc::clone(transport), pass.retry_for),
        meter: ProgressMeter::start("copying", cluster.topics.len(), None),
        earlier: earlier.map(|it| (it.id, it.clone())).collect(),
        changed: RefCell::new(changed.into_iter().map(|it| (it.id, it)).collect()),
        logs_at_once: Semaphore::new(AT_ONCE),
        is_past_cut: Cell::new(false),
        problems: RefCell::default(),
        directory: directory.clone(),
    };
    let run = Run {
        copier,
        cluster: cluster.id,
        is_stale,
        previous_topics: topics
            .filter_map(|(at, it)| Some((it.topic.id()?, at)))
            .collect(),
        previous,
        unreachable: RefCell::default(),
        deletions: RefCell::default(),
    };

    let mut manifest = run.until_interrupted(cluster, interrupt).await?;
    if !pass.prunes {
        let kept = run.states_to_keep(&manifest.topics);
        manifest.topics.extend(kept);
    }

    let summary = run.summary(&manifest);
    directory.finish(&manifest, &summary.problems)?;
    Ok(summary)
}

/// Returns the manifest of the last finished run, and the logs that interrupted runs have copied since. Fails if the
/// backup is of another cluster, or if its encryption does not match.
fn earlier_runs(
    directory: &Directory,
    cluster: ClusterId,
    is_full: bool,
) -> Outcome<(Option<Manifest>, Vec<CopiedLog>)> {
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

    let manifest = directory.manifest()?;
    let progress = directory.progress();
    // If there is a manifest, or all records are copied again anyway, ignore a damaged progress file. That only loses
    // the work of interrupted runs.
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
    Ok((manifest.map(|it| it.value), logs.unwrap_or_default()))
}

impl Run {
    /// Copies the cluster. Saves the progress periodically, and if the run fails.
    async fn until_interrupted(
        &self,
        cluster: ClusterSummary,
        interrupt: LocalBoxFuture<'_, ()>,
    ) -> Outcome<Manifest> {
        self.save_progress()?;
        let copied = tokio::select! {
            biased;
            () = interrupt => Err(Failure::interrupted()),
            saved = self.save_progress_regularly() => saved.map(|never| match never {}),
            copied = self.copier.meter.during(Box::pin(self.copy(cluster))) => copied,
        };
        if copied.is_err() && self.save_progress().is_ok() {
            note("hark: the backup is not finished; the same command continues it");
        }
        copied
    }

    /// Saves the progress periodically, but only if a file was added since the last time. The interval grows so that
    /// saving takes at most a tenth of the time.
    async fn save_progress_regularly(&self) -> Outcome<Infallible> {
        let mut saved_bytes = 0;
        let mut pause = PROGRESS_INTERVAL;
        loop {
            sleep(pause).await;
            if std::mem::replace(&mut saved_bytes, self.copier.meter.bytes()) != saved_bytes {
                let begun = Instant::now();
                self.save_progress()?;
                pause = PROGRESS_INTERVAL.max(begun.elapsed() * 10);
            }
        }
    }

    /// Writes the progress file. It blocks the thread on purpose, so that no write of the file can outlive the run.
    fn save_progress(&self) -> Outcome {
        let logs = self.copier.changed.borrow().values().cloned().collect();
        self.copier.directory.save_progress(&BackupProgress {
            cluster: self.cluster,
            logs,
        })
    }

    async fn copy(&self, cluster: ClusterSummary) -> Outcome<Manifest> {
        if self.is_stale {
            self.copier.report("the cluster has no majority of its voters, so the backup may lack the latest changes of topics, users and rules");
        }

        // Copy sessions and groups before the records, so that the copied records reach every saved cursor and commit.
        let sessions = self.copy_sessions().await?;
        let (groups, cut) = self.read_groups_at_cut().await?;
        let cut = cut.as_ref();
        let access = self.read_access().await?;

        let copies = stream::iter(&cluster.topics).map(|name| async move {
            let copied = Box::pin(self.copy_topic(name, cut)).await;
            self.copier.meter.finish_topic();
            let is_deleted = matches!(copied, Err(CopyError::Deleted));
            let copied = self.unless_unavailable(format_args!("topic '{name}'"), copied)?;
            Outcome::Ok((name, copied, is_deleted))
        });
        let copies: Vec<_> = copies.buffer_unordered(AT_ONCE).try_collect().await?;

        let mut topics = Vec::new();
        let mut unavailable = SortedSet::new();
        for (name, copied, is_deleted) in copies {
            if copied.is_none() && !is_deleted {
                unavailable.insert(name);
            }
            topics.extend(copied);
        }
        if self.is_stale {
            unavailable.extend(self.newer_than_copied(&topics));
            topics.retain(|it| !unavailable.contains(&it.topic.name));
        }

        let mut queues = groups::distribute(groups, &mut topics);
        // An unavailable topic keeps its queues from the last run, which match its records from that run.
        queues.retain(|it| groups::topic_of(it).is_none_or(|name| !unavailable.contains(name)));

        let earlier = self.previous.iter().flat_map(|it| &it.topics);
        let stale = earlier.filter(|it| !it.is_deleted && unavailable.contains(&it.topic.name));
        topics.extend(stale.cloned());
        topics.order_by(|a, b| a.topic.name.cmp(&b.topic.name));

        Ok(Manifest {
            id: random(),
            cluster: cluster.id,
            begun: cluster.time,
            is_cluster_encrypted: cluster.encrypts,
            queues,
            topics,
            access,
            sessions,
        })
    }

    /// Returns the topics of the previous backup that are absent from `copied`, or that have a newer successor than in
    /// `copied`. A server with a stale catalog may not know of these topics or successors.
    fn newer_than_copied(&self, copied: &[CopiedTopic]) -> Vec<&model::TopicName> {
        let changed = |it: &CopiedTopic| it.topic.links.last().map(|link| link.created);
        let copied = SortedMap::from_iter(copied.iter().map(|it| (&it.topic.name, changed(it))));
        let earlier = self.previous.iter().flat_map(|it| &it.topics);
        let newer = earlier.filter(|it| {
            !it.is_deleted && changed(it) > copied.get(&it.topic.name).copied().flatten()
        });
        newer.map(|it| &it.topic.name).collect()
    }

    async fn read_access(&self) -> Outcome<SavedAccess> {
        let response = self.copier.client.call(&Request::ReadAccess).await;
        match self.unless_unavailable("the users and rules", response.map_err(Into::into))? {
            Some(Response::Access(access)) => Ok(access),
            Some(_) => Err(unexpected()),
            None => Ok(self
                .previous
                .as_ref()
                .map(|it| it.access.clone())
                .unwrap_or_default()),
        }
    }

    /// Returns `None` if this part of the cluster was deleted or is unavailable. An unavailable part is reported as a
    /// problem of the backup.
    fn unless_unavailable<T>(
        &self,
        part: impl Display,
        copied: Result<T, CopyError>,
    ) -> Outcome<Option<T>> {
        match copied {
            Ok(copied) => return Ok(Some(copied)),
            Err(CopyError::Deleted) => {}
            Err(CopyError::Unavailable(why)) => {
                self.copier.report(format!("could not copy {part}: {why}"));
            }
            Err(CopyError::Failed(why)) => {
                return Err(Failure::new(why.exit, format!("{part}: {why}")));
            }
        }
        Ok(None)
    }

    fn previous_topic(&self, id: Option<TopicId>) -> Option<&CopiedTopic> {
        self.previous
            .as_ref()?
            .topics
            .get(*self.previous_topics.get(&id?)?)
    }
}
