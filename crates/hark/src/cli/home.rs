//! Expands `~/` in paths. A shell does that only at the start of a word: not after `--data=`, not in most variables,
//! and not in a settings file.

use std::path::{Path, PathBuf};

use clap::Command;
use clap::builder::{PathBufValueParser, TypedValueParser as _, ValueParser};
use terminal::output::note;
use toml::{Table, Value};

/// Makes every option that takes a path expand a leading `~/`.
pub(super) fn in_options(command: Command) -> Command {
    let command = command.mut_args(|option| {
        if option.get_value_parser().type_id() == ValueParser::path_buf().type_id() {
            option.value_parser(PathBufValueParser::new().try_map(expand))
        } else {
            option
        }
    });
    command.mut_subcommands(in_options)
}

/// Expands a leading `~` in the values of a settings file's tables. Returns true if any value was expanded. Only paths
/// begin with `~`, so the keys need not be checked.
pub(crate) fn in_settings(settings: &mut Table) -> Result<bool, String> {
    let mut has_changed = false;
    let tables = settings.iter_mut().filter_map(|(_, it)| it.as_table_mut());
    for (key, value) in tables.flatten() {
        if let Some(text) = value.as_str().filter(|it| it.starts_with('~')) {
            let path = expand(text.into()).map_err(|why| format!("{key}: {why}"))?;
            *value = Value::String(path.to_string_lossy().into_owned());
            has_changed = true;
        }
    }
    Ok(has_changed)
}

fn expand(path: PathBuf) -> Result<PathBuf, &'static str> {
    let Ok(rest) = path.strip_prefix("~") else {
        return Ok(path);
    };
    // Release 0.3.0 treated the tilde as a literal directory name, and may have stored data in that directory.
    if Path::new("~").is_dir() && path.exists() {
        let shown = path.display();
        note(&format!(
            "hark: warning: using ./{shown}, because it exists here; move it, and take care: `rm -r ~` deletes your home directory"
        ));
        return Ok(path);
    }
    let home = std::env::home_dir().filter(|it| it.is_absolute());
    let home = home.ok_or("the home directory for ~ is not known; write the whole path")?;
    Ok(home.join(rest))
}
