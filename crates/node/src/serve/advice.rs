//! What to do with the messages of a data directory that no cluster takes.

use std::path::Path;

use terminal::exit::{Exit, Failure};
use terminal::text::quoted;

/// Words of refusals after which somebody may empty the directory.
const ABOUT_DIRECTORIES: [&str; 5] = [
    "old copy",
    "running already",
    "was removed",
    "given up",
    "empty",
];

/// Names the command that gets out the messages first, if the directory has any.
pub(super) fn with_export(failure: Failure, data: &Path, key_file: Option<&Path>) -> Failure {
    let is_about_it = ABOUT_DIRECTORIES
        .iter()
        .any(|words| failure.message.contains(words));
    if failure.exit != Exit::Refused || !is_about_it || !data.join("hark.db").is_file() {
        return failure;
    }
    let keys = key_file.map(|file| format!(" --encryption-key-file {}", named(file)));
    let command = format!(
        "hark export --data {}{}",
        named(data),
        keys.unwrap_or_default()
    );
    Failure {
        message: format!(
            "`{command}` prints the messages in this data directory, which may be nowhere else; {}",
            failure.message
        ),
        ..failure
    }
}

/// A path as a shell reads it, from any directory.
fn named(path: &Path) -> String {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    quoted(&path.to_string_lossy())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_comes_first_and_works_in_a_shell() {
        let parent = tempfile::tempdir().unwrap();
        let data = parent.path().join("it's mine");
        std::fs::create_dir(&data).unwrap();
        let refused = |message: &str| Failure::new(Exit::Refused, message);
        let copy = refused("the data directory is an old copy; empty it");
        assert_eq!(
            with_export(copy.clone(), &data, None),
            copy,
            "nothing is there"
        );
        std::fs::write(data.join("hark.db"), "").unwrap();
        let advised = with_export(copy, &data, Some(Path::new("/keys"))).message;
        let parent = parent.path().display();
        let command =
            format!("`hark export --data '{parent}/it'\\''s mine' --encryption-key-file /keys`");
        let first = advised.find(&command);
        assert!(
            first.is_some() && first < advised.find("empty it"),
            "{advised}"
        );
        let other = refused("another process uses it");
        assert_eq!(with_export(other.clone(), &data, None), other);
    }
}
