//! `hark backup` and `hark restore`.
//!
//! [`save`] copies a running cluster into a directory, and [`restore`] copies it back. The crate `archive` has the
//! types of calls and files. This crate is not optimised: work for each batch belongs in [`backup_records`].

pub mod restore;
pub mod save;

use archive::CopiedTopic;
use model::TopicName;
use terminal::exit::{Exit, Failure, Outcome};
use terminal::output::{Out, note};

/// Adds a topic's name to a failure.
fn in_topic(name: &TopicName) -> impl FnOnce(Failure) -> Failure {
    move |it| Failure::new(it.exit, format!("topic '{name}': {it}"))
}

/// Returns `NAME@TIME`, the value of `--topic` that selects `copied`. A backup can have several topics of one name,
/// such as a deleted one and the current one.
fn selector_of(copied: &CopiedTopic) -> String {
    let time = system::rfc3339(copied.copied.as_millis());
    format!("{}@{time}", copied.topic.name)
}

/// Warns of each problem of a backup run, and fails if there is one.
fn fail_for(problems: &[String], out: &mut Out) -> Outcome {
    if problems.is_empty() {
        return Ok(());
    }
    out.flush()?;
    for problem in problems {
        note(&format!("hark: warning: {problem}"));
    }
    Err(Failure::new(
        Exit::Incomplete,
        "the backup is incomplete or inconsistent, as the warnings of its run say; all the rest can be restored",
    ))
}
