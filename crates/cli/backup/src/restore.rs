//! `hark restore`: copies a backup, or some of its topics, into a running cluster.

mod contents;
mod groups;
mod select;
mod sessions;
mod topic;

use std::path::PathBuf;
use std::sync::Arc;

use archive::contents::SavedAccess;
use archive::{ClusterSummary, Manifest, Request, Response};
use backup_records::calls::{Transport, call, describe_cluster, unexpected};
use backup_records::check::{Delivered, check, check_sessions};
use backup_records::directory::{Directory, FileContents};
use backup_records::meter::ProgressMeter;
use backup_records::{Keys, hex};
use clap::Args;
use clap::builder::BoolishValueParser;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use model::{ClusterLineage, TopicId, TopicName};
use serde::Serialize;
use terminal::context::Context;
use terminal::exit::{Failure, Outcome};
use terminal::output::{Out, note};
use terminal::text::{counted, joined};
use tokio::sync::Semaphore;
use user_input::settings::Settings;

use self::groups::LinkMapping;
use self::select::SelectedTopic;
use crate::{fail_for, in_topic};

/// The number of topics, and of logs, that are restored at once. Restoring a log keeps one backup file in memory.
const AT_ONCE: usize = 8;
const TOPICS_PER_CALL: usize = 256;

/// Options of `hark restore`.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// Directory of the backup.
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Restore only this topic, even a deleted one, with its commits, queues, sessions and delayed messages. Takes a name, or an id
    /// or NAME@COPIED from --check. Repeatable [default: all topics, users and rules].
    #[arg(
        long,
        env = "HARK_RESTORE_TOPIC",
        value_name = "TOPIC",
        value_delimiter = ','
    )]
    topic: Vec<String>,
    /// Give the one topic of --topic another name.
    #[arg(
        long = "as",
        env = "HARK_RESTORE_AS",
        value_name = "NAME",
        requires = "topic"
    )]
    new_name: Option<TopicName>,
    /// Read every file, list the topics, and change nothing. Needs no cluster.
    #[arg(long, conflicts_with = "new_name")]
    check: bool,
    /// File with the keys that the backup is encrypted with.
    #[arg(long, env = "HARK_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    pub encryption_key_file: Option<PathBuf>,
    /// Restore the backup of an encrypted cluster into one that does not encrypt its records.
    #[arg(long, env = "HARK_RESTORE_ALLOW_UNENCRYPTED", value_parser = BoolishValueParser::new())]
    allow_unencrypted: bool,
}

#[derive(Debug, Serialize)]
struct RestoreSummary {
    topics: usize,
    records: u64,
    groups: usize,
    delayed_messages: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    mqtt_sessions: Option<usize>,
    users: usize,
    rules: usize,
    /// The ways in which the backup is incomplete or inconsistent.
    problems: Vec<String>,
}

/// The part of a backup to restore, and the cluster to restore it into.
struct Plan<'a> {
    manifest: &'a Manifest,
    cluster: ClusterSummary,
    selected: Vec<SelectedTopic<'a>>,
    access: SavedAccess,
    is_whole: bool,
}

/// The state of one execution of `hark restore`.
struct Run {
    transport: Arc<dyn Transport>,
    directory: Directory,
    /// The backup's id. The catalog stores it with each unfinished topic, so that only the same backup can resume the topic.
    backup: String,
    meter: ProgressMeter,
    logs_at_once: Semaphore,
}

pub async fn run(args: RestoreArgs, keys: Keys, settings: &Settings) -> Outcome {
    if let Some(name) = args.new_name.as_ref().filter(|it| it.is_internal()) {
        return Err(Failure::usage(format!(
            "the name '{name}' is reserved for internal topics; choose another with --as"
        )));
    }

    let directory = Directory::to_read(&args.directory, keys)?;
    let FileContents {
        value: manifest,
        is_encrypted,
    } = read_manifest(&directory)?;
    if args.check {
        return list(&directory, &manifest, is_encrypted, &args.topic, settings).await;
    }

    let Context {
        client, mut out, ..
    } = settings.context()?;
    let is_whole = args.topic.is_empty();
    let access = if is_whole {
        manifest.access.clone()
    } else {
        SavedAccess::default()
    };
    let selected = select::for_restore(&manifest, &args.topic, args.new_name)?;

    let cluster = describe_cluster(&client, !access.users.is_empty()).await?;
    if manifest.is_cluster_encrypted && !cluster.encrypts && !args.allow_unencrypted {
        return Err(Failure::refused(
            "the backup is of a cluster that encrypts its records, and this one does not; start its nodes with a key, or \
             add --allow-unencrypted",
        ));
    }

    let plan = Plan {
        manifest: &manifest,
        cluster,
        selected,
        access,
        is_whole,
    };
    let summary = carry_out(plan, Arc::new(client), directory).await?;
    for problem in &summary.problems {
        note(&format!(
            "hark: warning: the backup's run has reported: {problem}"
        ));
    }
    out.show_text(&summary, || summary.text())
}

/// Restores a whole backup, without command-line options and without printing a summary.
pub async fn restore_all(
    transport: Arc<dyn Transport>,
    directory: Directory,
    cluster: ClusterSummary,
) -> Outcome {
    let manifest = read_manifest(&directory)?.value;
    let plan = Plan {
        manifest: &manifest,
        cluster,
        selected: select::for_restore(&manifest, &[], None)?,
        access: manifest.access.clone(),
        is_whole: true,
    };
    carry_out(plan, transport, directory).await.map(drop)
}

/// Restores the selected topics, after checking all their files. Fails without a change if one of their names is taken.
async fn carry_out(
    plan: Plan<'_>,
    transport: Arc<dyn Transport>,
    directory: Directory,
) -> Outcome<RestoreSummary> {
    let Plan {
        manifest,
        cluster,
        selected,
        access,
        is_whole,
    } = plan;
    let backup = hex(&manifest.id);
    let selected = select::missing_in(&cluster, selected, &backup)?;
    let delivered = check(
        &directory,
        &Vec::from_iter(selected.iter().map(|it| it.copied)),
    )
    .await?;
    check_sessions(&directory, &manifest.sessions).await?;

    let bytes = selected
        .iter()
        .flat_map(|it| it.copied.files())
        .map(|it| it.bytes)
        .sum();
    let meter = ProgressMeter::start("restoring", selected.len(), Some(bytes));
    let run = Run {
        transport,
        directory,
        backup,
        meter,
        logs_at_once: Semaphore::new(AT_ONCE),
    };

    let restored = Box::pin(run.restore(
        manifest,
        &cluster,
        selected.iter().zip(&delivered).collect(),
        access,
        is_whole,
    ));
    run.meter.during(restored).await.inspect_err(|_| {
        note("hark: the restore is not finished, and its topics stay hidden; the same command continues it");
    })
}

/// Checks the files of the `wanted` topics, and shows the contents.
async fn list(
    directory: &Directory,
    manifest: &Manifest,
    is_encrypted: bool,
    wanted: &[String],
    settings: &Settings,
) -> Outcome {
    let topics = select::for_check(manifest, wanted)?;
    check(directory, &topics).await?;
    let sessions = check_sessions(directory, &manifest.sessions).await?;
    let mut out = Out::new(settings.format)?;
    let problems = directory.problems(manifest);
    contents::show(
        manifest,
        &problems,
        sessions,
        is_encrypted,
        &topics,
        &mut out,
    )?;
    fail_for(&problems, &mut out)
}

fn read_manifest(directory: &Directory) -> Outcome<FileContents<Manifest>> {
    let path = directory.path().display();
    match (directory.manifest()?, directory.is_unfinished()) {
        (Some(manifest), is_unfinished) => {
            if is_unfinished {
                let begun = system::rfc3339(manifest.value.begun.as_millis());
                note(&format!(
                    "hark: the last run of `hark backup` did not finish, so this is the backup of {begun}"
                ));
            }
            Ok(manifest)
        }
        (None, true) => Err(Failure::refused(format!(
            "the backup in {path} is incomplete; `hark backup` continues it"
        ))),
        (None, false) => Err(Failure::refused(format!(
            "{path} has no backup: the file 'manifest' is missing; name a directory that `hark backup` has written"
        ))),
    }
}

impl Run {
    async fn restore(
        &self,
        manifest: &Manifest,
        cluster: &ClusterSummary,
        topics: Vec<(&SelectedTopic<'_>, &Delivered)>,
        access: SavedAccess,
        is_whole: bool,
    ) -> Outcome<RestoreSummary> {
        // Reserve the names of all topics before copying any. Otherwise a producer that connects during the restore
        // could auto-create a topic that is still to be restored.
        let begun = stream::iter(&topics).map(|(topic, _)| async move {
            self.begin(topic).await.map_err(in_topic(&topic.name))
        });
        let begun: Vec<_> = begun.buffered(AT_ONCE).try_collect().await?;

        let copies = stream::iter(topics.into_iter().zip(begun)).map(
            |((topic, delivered), links)| async move {
                let restored = Box::pin(self.restore_topic(topic, links, delivered)).await;
                restored.map_err(in_topic(&topic.name))
            },
        );
        let topics: Vec<_> = copies.buffer_unordered(AT_ONCE).try_collect().await?;

        let is_same_cluster = manifest.cluster.lineage(cluster.id) != ClusterLineage::Unrelated;
        let relocation = LinkMapping::new(&topics, is_same_cluster);
        let mut groups = Vec::from_iter(topics.iter().flat_map(|it| relocation.groups_of(it)));
        let names = Vec::from_iter(topics.iter().map(|it| &it.selected.name));
        groups.extend(manifest.queues.iter().filter_map(|it| {
            if is_whole {
                Some(relocation.relocated(it, None))
            } else {
                groups::subscriptions_to(&names, it)
            }
        }));
        let groups = groups::restore(&*self.transport, groups).await?;

        let sessions = self
            .restore_sessions(&manifest.sessions, &topics, is_whole)
            .await?;

        let users = access.users.len();
        let rules = access.rules.len();
        let confined = joined(access.confinements.iter().map(|it| it.node), ", ");
        let kept = self
            .finish(&Vec::from_iter(topics.iter().map(|it| it.current)), access)
            .await?;
        if !kept.is_empty() {
            note(&format!(
                "hark: these users exist already, and keep their passwords and tokens: {}",
                joined(&kept, ", ")
            ));
        }
        if !confined.is_empty() {
            note(&format!(
                "hark: the edge nodes with these ids were confined: {confined}. One that joins with another id is not; check `hark node list`"
            ));
        }

        Ok(RestoreSummary {
            topics: topics.len(),
            records: topics.iter().map(|it| it.selected.copied.records()).sum(),
            delayed_messages: topics.iter().map(|it| it.delayed).sum(),
            mqtt_sessions: (sessions > 0).then_some(sessions),
            users: users - kept.len(),
            problems: self.directory.problems(manifest),
            groups,
            rules,
        })
    }

    /// Makes the restored topics visible, and restores users and rules. Returns the names of the users that existed
    /// already.
    ///
    /// The users are sent with the last call, because a cluster that has users may refuse this client's further calls.
    async fn finish(&self, topics: &[TopicId], mut access: SavedAccess) -> Outcome<Vec<String>> {
        let mut rest = topics;
        loop {
            let topics;
            (topics, rest) = rest.split_at(rest.len().min(TOPICS_PER_CALL));
            let access = if rest.is_empty() {
                std::mem::take(&mut access)
            } else {
                SavedAccess::default()
            };
            match call(
                &*self.transport,
                &Request::Finish {
                    topics: topics.to_vec(),
                    access,
                },
            )
            .await?
            {
                Response::Finished(kept) if rest.is_empty() => return Ok(kept),
                Response::Finished(_) => {}
                _ => return Err(unexpected()),
            }
        }
    }
}

impl RestoreSummary {
    fn text(&self) -> String {
        let mut parts = vec![
            counted(self.topics as u64, "topic"),
            counted(self.records, "record"),
        ];
        let others = [
            (self.groups, "group"),
            (self.delayed_messages, "delayed message"),
            (self.mqtt_sessions.unwrap_or(0), "MQTT session"),
            (self.users, "user"),
            (self.rules, "rule"),
        ];
        parts.extend(
            others
                .into_iter()
                .filter(|(count, _)| *count > 0)
                .map(|(count, name)| counted(count as u64, name)),
        );
        format!("restored {}", parts.join(", "))
    }
}
