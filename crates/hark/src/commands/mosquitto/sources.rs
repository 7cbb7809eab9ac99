//! Finds and reads the files of an import.

use std::path::{Path, PathBuf};

use login::mosquitto::{
    ClientIds, Config, ExplicitOptions, FileKind, ImportDiagnostic, Setting, include_dirs,
};
use terminal::exit::{Failure, Outcome};

use super::{ClientIdSource, ImportArgs};

const FILE_BYTES_MAX: usize = 64 << 20;

/// The files of an import, and the settings from Mosquitto's configuration.
pub(super) struct Sources {
    /// The main configuration file, and then the files that it includes.
    configs: Vec<TextFile>,
    passwords: Option<TextFile>,
    acl: Option<TextFile>,
    pub(super) client_ids: ClientIds,
    /// The remarks about the configuration.
    pub(super) remarks: Vec<ImportDiagnostic>,
}

struct TextFile {
    path: PathBuf,
    text: String,
}

impl Sources {
    pub(super) fn read(args: &ImportArgs) -> Outcome<Self> {
        let configs = args.mosquitto_conf.as_deref().map(read_with_includes);
        let configs = configs
            .transpose()
            .map_err(Failure::config)?
            .unwrap_or_default();
        let texts = Vec::from_iter(configs.iter().map(|it| it.text.as_str()));
        let explicit = ExplicitOptions {
            has_passwords: args.passwords.is_some(),
            has_acl: args.acl.is_some(),
            allows_anonymous: args.allow_anonymous,
        };
        let config = if texts.is_empty() {
            Config::default()
        } else {
            Config::new(&texts, explicit)
        };

        let read_either = |option: Option<&Path>, setting: Option<Setting<'_>>| {
            let named =
                |it: Setting<'_>| read(Path::new(it.value)).map_err(|why| at(&configs, it, &why));
            let file = option.map(read).or_else(|| setting.map(named));
            file.transpose().map_err(Failure::config)
        };
        Ok(Self {
            passwords: read_either(args.passwords.as_deref(), config.passwords)?,
            acl: read_either(args.acl.as_deref(), config.acl)?,
            client_ids: match args.client_ids {
                Some(ClientIdSource::Chosen) => ClientIds::Chosen,
                Some(ClientIdSource::UserNames) => ClientIds::UserNames,
                None => config.client_ids,
            },
            remarks: config.remarks,
            configs,
        })
    }

    pub(super) fn passwords(&self) -> Option<&str> {
        self.passwords.as_ref().map(|it| it.text.as_str())
    }

    pub(super) fn acl(&self) -> Option<&str> {
        self.acl.as_ref().map(|it| it.text.as_str())
    }

    pub(super) fn path_of(&self, kind: FileKind) -> Option<&Path> {
        let file = match kind {
            FileKind::Config(index) => self.configs.get(index),
            FileKind::Passwords => self.passwords.as_ref(),
            FileKind::Acl => self.acl.as_ref(),
        };
        file.map(|it| it.path.as_path())
    }
}

fn read_with_includes(path: &Path) -> Result<Vec<TextFile>, String> {
    let main = read(path)?;
    let mut included = Vec::new();
    for setting in include_dirs(&main.text) {
        let directory = setting.value;
        let failure = |error| {
            at(
                std::slice::from_ref(&main),
                setting,
                &format!("{directory}: {error}"),
            )
        };
        for entry in std::fs::read_dir(directory).map_err(failure)? {
            included.push(entry.map_err(failure)?.path());
        }
    }
    included.retain(|it| it.extension().is_some_and(|it| it == "conf"));
    included.sort();

    let included = included.iter().map(|it| read(it));
    std::iter::once(Ok(main)).chain(included).collect()
}

/// Reads one of Mosquitto's files. Like Mosquitto, it accepts any file permissions, and comments in any encoding.
fn read(path: &Path) -> Result<TextFile, String> {
    let file = files::text::read_bytes(path, FILE_BYTES_MAX);
    let file = file.map_err(|error| format!("{}: {error}", path.display()))?;
    let lossy = |_| String::from_utf8_lossy(&file.bytes).into_owned();
    let text = files::text::decoded(&file.bytes).unwrap_or_else(lossy);
    Ok(TextFile {
        path: path.to_owned(),
        // With bare carriage returns, a leading comment would hide the whole file.
        text: text.replace("\r\n", "\n").replace('\r', "\n"),
    })
}

/// Puts the file and line of a setting before an error about the path that it names.
fn at(configs: &[TextFile], setting: Setting<'_>, why: &str) -> String {
    let file = match setting.line.file {
        FileKind::Config(index) => configs.get(index),
        FileKind::Passwords | FileKind::Acl => None,
    };
    let place = file.map(|it| format!("{}:{}: ", it.path.display(), setting.line.number));
    place.unwrap_or_default() + why
}
