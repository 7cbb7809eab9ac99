//! Chooses the topics of a restore.

use std::time::Duration;

use archive::contents::SavedTopic;
use archive::{ClusterSummary, CopiedTopic, Manifest};
use catalog::MQTT_CLAIM_PROPERTY;
use model::TopicName;
use sorted::{SortedMap, SortedSet};
use terminal::exit::{Failure, Outcome};
use terminal::output::note;
use terminal::text::joined;
use wire::mqtt::{DEFAULT_TOPIC, RETAINED_SUFFIX};

use crate::selector_of;

/// The maximum number of topic names in one error message or note.
const NAMED_MAX: usize = 10;
/// The allowance for clock skew. A backup run may get its timestamps from different nodes.
const CLOCK_SKEW_MAX: Duration = Duration::from_secs(10);

pub(super) struct SelectedTopic<'a> {
    pub(super) copied: &'a CopiedTopic,
    /// The name under which the topic is restored. It differs from the saved name if `--as` is given.
    pub(super) name: TopicName,
    /// True if an earlier, interrupted restore has already begun this topic.
    pub(super) is_resumed: bool,
}

pub(super) fn for_check<'a>(
    manifest: &'a Manifest,
    wanted: &[String],
) -> Outcome<Vec<&'a CopiedTopic>> {
    match wanted {
        [] => Ok(manifest.topics.iter().collect()),
        wanted => wanted.iter().map(|it| find(manifest, it)).collect(),
    }
}

pub(super) fn for_restore<'a>(
    manifest: &'a Manifest,
    wanted: &[String],
    new_name: Option<TopicName>,
) -> Outcome<Vec<SelectedTopic<'a>>> {
    if new_name.is_some() && wanted.len() != 1 {
        return Err(Failure::usage("--as renames one topic; give --topic once"));
    }

    let mut chosen = for_check(manifest, wanted)?;
    if !wanted.is_empty() && new_name.is_none() {
        let companions = Vec::from_iter(chosen.iter().filter_map(|it| companion_of(manifest, it)));
        chosen.extend(companions);
    }

    let mut by_name = SortedMap::new();
    for copied in chosen
        .into_iter()
        .filter(|it| !it.is_deleted || !wanted.is_empty())
    {
        if !copied.is_deleted && copied.copied < manifest.begun.before(CLOCK_SKEW_MAX) {
            let name = &copied.topic.name;
            let time = system::rfc3339(copied.copied.as_millis());
            note(&format!(
                "hark: warning: the last backup could not copy all of '{name}', so some of it is as of {time}"
            ));
        }

        let name = new_name.as_ref().unwrap_or(&copied.topic.name).clone();
        let selected = SelectedTopic {
            copied,
            name: name.clone(),
            is_resumed: false,
        };
        if by_name
            .insert(name, selected)
            .is_some_and(|other| !std::ptr::eq(other.copied, copied))
        {
            let name = &copied.topic.name;
            return Err(Failure::usage(format!(
                "two of the topics are named '{name}'; restore one of them with --as"
            )));
        }
    }
    Ok(by_name.into_values().collect())
}

/// Returns the companion topic that holds the retained MQTT messages of a current or deleted topic. Deleting a topic
/// also deletes its companion.
fn companion_of<'a>(manifest: &'a Manifest, of: &CopiedTopic) -> Option<&'a CopiedTopic> {
    let SavedTopic {
        name, properties, ..
    } = &of.topic;
    let has_claim = properties.iter().any(|it| it.0 == MQTT_CLAIM_PROPERTY);
    let companions = manifest.topics.iter().filter(|it| {
        (has_claim || name.as_str() == DEFAULT_TOPIC)
            && it.topic.name.as_str().strip_suffix(RETAINED_SUFFIX) == Some(name.as_str())
    });
    // The name may have been deleted and reused, so choose the companion that was copied at the closest time.
    companions.min_by_key(|it| it.copied.as_millis().abs_diff(of.copied.as_millis()))
}

/// Returns the selected topics that remain to be restored. Fails if the cluster already has one of them.
///
/// The exception is a resumed restore, which skips the topics that were already restored completely.
pub(super) fn missing_in<'a>(
    cluster: &ClusterSummary,
    mut selected: Vec<SelectedTopic<'a>>,
    backup: &str,
) -> Outcome<Vec<SelectedTopic<'a>>> {
    let present = SortedSet::from_iter(&cluster.topics);
    let restoring = SortedMap::from_iter(cluster.restoring.iter().cloned());
    for topic in &mut selected {
        match restoring.get(&topic.name) {
            Some(own) if own == backup => topic.is_resumed = true,
            Some(_) => {
                let name = &topic.name;
                let delete = terminal::context::delete_command(topic.name.as_str());
                return Err(Failure::refused(format!(
                    "topic '{name}' is being restored from another backup; finish that, or run `hark {delete}`"
                )));
            }
            None => {}
        }
    }

    let is_resumed = selected.iter().any(|it| it.is_resumed);
    let restored = SortedSet::from_iter(&cluster.restored);
    let (completed, taken): (Vec<_>, Vec<_>) = selected
        .extract_if(.., |it| present.contains(&it.name))
        .map(|it| it.name)
        .partition(|name| is_resumed && restored.contains(name));
    if !taken.is_empty() {
        return Err(Failure::refused(format!(
            "nothing was changed, because these topics exist: {}; delete them, choose others with --topic, or restore \
             one under another name with --topic and --as",
            some_of(&taken)
        )));
    }

    if !completed.is_empty() {
        note(&format!(
            "hark: these topics are restored already: {}",
            some_of(&completed)
        ));
    }
    Ok(selected)
}

fn some_of(names: &[TopicName]) -> String {
    let more = if names.len() > NAMED_MAX { ", …" } else { "" };
    joined(names.iter().take(NAMED_MAX), ", ") + more
}

/// Finds a topic by its name, its id, or its name and time.
fn find<'a>(manifest: &'a Manifest, wanted: &str) -> Outcome<&'a CopiedTopic> {
    let matches = |it: &&CopiedTopic| {
        it.topic.name.as_str() == wanted
            || selector_of(it) == wanted
            || it.topic.id().is_some_and(|id| id.to_string() == wanted)
    };

    match Vec::from_iter(manifest.topics.iter().filter(matches)).as_slice() {
        [one] => Ok(one),
        [] => Err(Failure::not_found(format!(
            "the backup has no topic '{wanted}'; --check lists its topics"
        ))),
        several => {
            let described = several.iter().map(|it| {
                let state = if it.is_deleted { "deleted" } else { "current" };
                format!(
                    "{} ({state}, id {})",
                    selector_of(it),
                    joined(it.topic.id(), "")
                )
            });
            let ids = joined(described, ", ");
            Err(Failure::usage(format!(
                "the backup has several topics named '{wanted}'; give --topic one of these: {ids}"
            )))
        }
    }
}
