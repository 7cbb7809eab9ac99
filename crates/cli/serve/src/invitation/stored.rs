//! The settings of an accepted invitation.
//!
//! The settings are stored in two files. The user may edit `settings.toml`. `issued.toml` keeps the settings as they
//! were issued, so that the user's edits can be found and preserved when the node accepts a renewed invitation.

use std::path::Path;

use http_api::PeerAddress;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use terminal::exit::{Failure, Outcome};
use toml::Table;
use user_input::hand_written;
use user_input::invitation::{Invitation, settings_text};

use super::FOLDER;
use super::address::{address_towards, own_address};
use crate::{ServeOptions, SettingSources};

pub(super) const SETTINGS_FILE: &str = "settings.toml";
const ISSUED_FILE: &str = "issued.toml";
/// With a shared invitation, the host that the node has advertised at its last start.
const FORMER_HOST_FILE: &str = "advertised";
const ADVERTISE: &str = "advertise";

/// The name and the text of each file.
pub(super) type SettingsFiles = [(&'static str, String); 2];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EditedSettings<T> {
    serve: T,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct IssuedSettings {
    /// `None` for a shared invitation.
    id: Option<u16>,
    /// True if the node was invited to an existing cluster, and so must never found a cluster of its own.
    joins_only: bool,
    /// True if `advertise` was detected instead of configured. It is then detected again at each start.
    is_address_found: bool,
    serve: Table,
}

impl ServeOptions {
    /// Adds the settings that are stored in `folder`, with the lowest precedence.
    ///
    /// Afterwards, `join` is set only if the invitation holds the key for encryption at rest, which each start reads
    /// from that file.
    pub(super) fn over_folder(mut self, folder: &Path) -> Outcome<Self> {
        let path = folder.join(SETTINGS_FILE);
        let (EditedSettings::<Self> { serve: mut stored }, file) =
            read(&path).map_err(Failure::config)?;
        let table = file
            .get("serve")
            .and_then(|it| it.as_table())
            .cloned()
            .unwrap_or_default();
        let (issued, _): (IssuedSettings, _) =
            read(&folder.join(ISSUED_FILE)).map_err(Failure::config)?;

        // Relative paths in the stored settings are relative to the invitation's folder.
        let files = [
            &mut stored.tls_cert,
            &mut stored.tls_key,
            &mut stored.tls_client_ca,
            &mut stored.encryption_key_file,
        ];
        for file in files.into_iter().flatten() {
            *file = folder.join(&file);
        }

        if issued.is_address_found && table.get(ADVERTISE) == issued.serve.get(ADVERTISE) {
            // Detect the address again, as the source address of a route to the previously detected address. While the
            // machine still has that address, the result is the same address. So the address changes only if the
            // machine has lost it.
            let former = stored.advertise.as_deref();
            let current = former.and_then(|it| address_towards(&PeerAddress::new(it, 1)?));
            stored.advertise = current.map(|it| it.to_string()).or(stored.advertise);
        }
        if issued.id.is_none() && self.advertise.is_none() && stored.advertise.is_none() {
            stored.advertise = self.detected_host(former_host(folder))?;
        }

        stored.sources = SettingSources::of_file(path, table.keys().cloned().collect());
        stored.cluster_dir = Some(folder.to_owned());
        self.data = Some(self.data_directory());
        self.join = self.join.filter(|_| stored.join.is_some());
        self.is_invited_to_cluster = issued.joins_only;
        Ok(self.over(stored))
    }
}

/// Returns the two settings files for the invitation in `path`. Adds the settings that only this machine knows, such as
/// its address, and keeps the user's edits to an earlier invitation.
pub(super) fn files(
    path: &Path,
    invitation: &Invitation,
    given: &ServeOptions,
) -> Result<SettingsFiles, String> {
    let mut issued = invitation.serve.clone();
    let options: ServeOptions = (issued.clone().try_into()).map_err(|error: toml::de::Error| {
        let message = error.message();
        let why = message.split_once(", expected").map_or(message, |it| it.0);
        format!("{why} in its settings; upgrade Hark on this machine, or correct the file")
    })?;
    if invitation.storage_key.is_some() {
        let path = std::path::absolute(path).map_err(|it| it.to_string())?;
        issued.insert("join".to_owned(), path.to_string_lossy().as_ref().into());
    }

    let peers = terminal::list::elements(&options.peers);
    let mut joins_only = invitation.cluster.is_some() && !peers.is_empty();
    let mut edits = Table::new();
    if let Some((earlier, settings)) = accepted(&given.data_directory().join(FOLDER))? {
        edits = settings;
        // The user's edits are the settings that differ from those of the earlier invitation.
        edits.retain(|key, value| earlier.serve.get(key) != Some(value));
        // A renewed invitation for the same node keeps an address that was configured rather than detected. And if the
        // earlier invitation allowed the node to found a cluster, it still may, which matters after `hark node clean`
        // has removed its data.
        if earlier.id == invitation.id {
            joins_only &= earlier.joins_only;
            let named = earlier.serve.get(ADVERTISE);
            if let Some(named) = named.filter(|_| !earlier.is_address_found) {
                issued.entry(ADVERTISE).or_insert_with(|| named.clone());
            }
        }
    }

    // A shared invitation stores no address, because the options of each start determine it.
    let mut is_address_found = false;
    if invitation.id.is_some() {
        let typed = given.advertise.clone().or_else(|| given.named_host());
        edits.extend(typed.map(|host| (ADVERTISE.to_owned(), host.into())));

        let is_issued = issued.contains_key(ADVERTISE);
        let is_named = edits.contains_key(ADVERTISE) || is_issued && !invitation.is_address_found;
        is_address_found = !options.edge && !is_named;
        if is_address_found && !is_issued {
            let found = own_address(&peers)?.to_string();
            issued.insert(ADVERTISE.to_owned(), found.into());
        }
    }

    let mut settings = issued.clone();
    settings.extend(edits);
    let settings = settings_text(&settings);
    let id = invitation.id.map(|it| format!("id = {it}\n"));
    let id = id.unwrap_or_default();
    let issued = settings_text(&issued);
    Ok([
        (
            SETTINGS_FILE,
            format!(
                "# The settings from this node's invitation. Options, variables and --config take precedence.\n{settings}"
            ),
        ),
        (
            ISSUED_FILE,
            format!(
                "# Do not edit this file, but {SETTINGS_FILE}.\n\
                 {id}joins-only = {joins_only}\nis-address-found = {is_address_found}\n{issued}"
            ),
        ),
    ])
}

/// Stores the `host` that an invited node advertises, for later starts.
///
/// A typed `--advertise` becomes a setting, so that a correction lasts. A variable or a settings file lasts by itself,
/// and its value must not outlast it.
pub(crate) fn keep_address(given: &ServeOptions, host: &str) -> Result<(), String> {
    let folder = given.data_directory().join(FOLDER);
    let Some((issued, settings)) = accepted(&folder)? else {
        return Ok(());
    };

    if issued.id.is_none() && former_host(&folder).as_deref() != Some(host) {
        let path = folder.join(FORMER_HOST_FILE);
        let written = files::durable::replace(&path, host.as_bytes(), 0o600);
        written.map_err(|why| format!("{}: {why}", path.display()))?;
    }

    if !given.sources.is_typed(ADVERTISE) || settings.get(ADVERTISE) == Some(&host.into()) {
        return Ok(());
    }

    let path = folder.join(SETTINGS_FILE);
    let written = hand_written::read(&path, |text| {
        let edited = with_address(text, host);
        files::durable::replace(&path, edited.as_bytes(), 0o600)
    });
    written.map_err(|why| format!("{}: {why}", path.display()))
}

fn former_host(folder: &Path) -> Option<String> {
    let text = std::fs::read_to_string(folder.join(FORMER_HOST_FILE)).ok()?;
    Some(text.trim().to_owned())
}

/// Sets the address in the text of a settings file, and keeps the user's comments. The file has only one table.
fn with_address(text: &str, host: &str) -> String {
    let is_address = |line: &str| {
        let key = line.split_once('=').map(|(key, _)| key.trim());
        key.is_some_and(|it| it.trim_matches(['"', '\'']) == ADVERTISE)
    };
    let others = Vec::from_iter(text.lines().filter(|it| !is_address(it)));
    format!("{}\n{ADVERTISE} = \"{host}\"\n", others.join("\n"))
}

pub(crate) fn has_accepted_personal(data: &Path) -> bool {
    let issued = read::<IssuedSettings>(&data.join(FOLDER).join(ISSUED_FILE));
    issued.is_ok_and(|(issued, _)| issued.id.is_some())
}

/// Reads both files of the accepted invitation, if there is one.
fn accepted(folder: &Path) -> Result<Option<(IssuedSettings, Table)>, String> {
    if !folder.join(SETTINGS_FILE).exists() {
        return Ok(None);
    }
    let (EditedSettings { serve }, _) = read(&folder.join(SETTINGS_FILE))?;
    let (issued, _) = read(&folder.join(ISSUED_FILE))?;
    Ok(Some((issued, serve)))
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<(T, Table), String> {
    let read = hand_written::read(path, hand_written::parse_toml);
    read.map_err(|why| format!("{}: {why}", path.display()))
}
