//! The settings that a new node copies from the cluster, and the files and options that the operator must provide.

use http_api::ClusterAnswer;
use terminal::advice::option;

use super::AddArgs;

const KEY_FILE: &str = "encryption-key-file";
/// The settings that name a file.
const FILES: [&str; 4] = [KEY_FILE, "tls-cert", "tls-key", "tls-client-ca"];

/// The `shared_settings` of the responding node's status.
#[derive(Debug, Default)]
pub(super) struct SharedSettings(pub Vec<String>);

impl SharedSettings {
    /// Formats the settings for a shell, each with a leading space.
    pub(super) fn options(&self) -> String {
        let options = self.0.iter().map(|it| match it.split_once('=') {
            Some((name, value)) => option(name, value),
            None => format!(" --{it}"),
        });
        options.collect()
    }

    pub(super) fn value(&self, name: &str) -> Option<&str> {
        let mut settings = self.0.iter();
        settings.find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
    }

    /// Returns instructions about the files and options that the printed command cannot include.
    pub(super) fn notes(
        &self,
        args: &AddArgs,
        cluster: &ClusterAnswer,
        is_local: bool,
    ) -> Vec<String> {
        let mut notes = Vec::new();
        let files = Vec::from_iter(FILES.into_iter().filter_map(|name| self.value(name)));
        if !is_local && !files.is_empty() {
            let files = files.join(", ");
            notes.push(format!("The new machine needs these files: {files}."));
        }
        if !is_local && self.value("tls-cert").is_some() {
            notes.push("The certificate of --tls-cert must be valid for the new host.".to_owned());
        }

        let nodes = || cluster.nodes.iter();
        let fixed = [
            (
                nodes().any(|it| it.encrypted == Some(true)) && self.value(KEY_FILE).is_none(),
                "This cluster encrypts its records: set HARK_STORAGE_KEY, or add --encryption-key-file FILE.",
            ),
            (
                nodes().any(|it| it.rack.is_some()) && args.rack.is_none(),
                "Other nodes have a rack: add --rack NAME.",
            ),
            (
                nodes().any(|it| it.name.is_some()),
                "To give it a name like other nodes, add --node-name NAME.",
            ),
        ];
        let fixed = fixed.into_iter().filter(|(applies, _)| *applies);
        notes.extend(fixed.map(|(_, note)| note.to_owned()));

        notes
    }
}
