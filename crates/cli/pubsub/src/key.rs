//! `hark key`: creates and rotates the keys for sealed messages, and the secrets of webhooks. Nodes never see them.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use envelope::{PublicKey, SecretKey};
use pubsub_records::sealing::{FILE_BYTES_MAX, read_keys, read_secret_keys};
use serde_json::json;
use terminal::exit::{Failure, FailureContext as _, Outcome};
use terminal::output::{Format, Out, Table};
use terminal::text::{quoted, yes_or_no};
use terminal::time::{now, rfc3339};

use crate::webhook_secrets::add_secret;

/// The subcommands of `hark key`.
#[derive(Debug, Subcommand)]
pub enum KeyCommand {
    /// Create a secret key for readers in FILE, and its public key for publishers in FILE.pub.
    New(KeyFile),
    /// Add a new secret key to FILE, which keeps the old ones, and put its public key in FILE.pub.
    Rotate(KeyFile),
    /// Show the ids and public keys in a file, the newest first.
    Show(KeyFile),
    /// Create a secret that signs the requests of `hark sub --post`. FILE keeps its earlier secrets.
    Webhook {
        /// The file with the secrets.
        #[arg(default_value = "webhook.secret")]
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
pub struct KeyFile {
    /// The file with the keys.
    #[arg(default_value = "hark.key")]
    file: PathBuf,
}

pub fn run(command: &KeyCommand, format: Format) -> Outcome {
    let mut out = Out::new(format)?;
    match command {
        KeyCommand::New(KeyFile { file }) => {
            let key = create(file)?;
            let secret = shell_argument(file);
            let public = shell_argument(&public_file(file));
            let advice = format!(
                "For publishers:  hark pub TOPIC --seal {public}\n\
                 For readers:     hark sub TOPIC --open {secret}\n\n\
                 Keep a copy of {secret}: without it the messages cannot be read."
            );
            print_key(&mut out, file, &key, &advice)
        }
        KeyCommand::Rotate(KeyFile { file }) => {
            let key = rotate(file)?;
            let secret = shell_argument(file);
            let public = shell_argument(&public_file(file));
            let advice =
                format!("Give {secret} to all readers first, and then {public} to the publishers.");
            print_key(&mut out, file, &key, &advice)
        }
        KeyCommand::Show(KeyFile { file }) => show(&mut out, file),
        KeyCommand::Webhook { file } => add_webhook_secret(&mut out, file),
    }
}

fn add_webhook_secret(out: &mut Out, file: &Path) -> Outcome {
    let count = add_secret(file)?;
    let typed = shell_argument(file);
    let made = json!({ "secret_file": file.to_string_lossy(), "secrets": count });
    out.show_text(&made, || match count {
        1 => format!(
            "Made a secret in {typed}. Give it to the receiver, and run:\n\n\
             hark sub TOPIC --queue NAME --post URL --webhook-secret-file {typed}"
        ),
        _ => format!(
            "Added a secret as the first line of {typed}. Restart the workers, give the new secret to the receiver, \
             and then remove the other lines."
        ),
    })
}

fn create(file: &Path) -> Outcome<PublicKey> {
    let public = public_file(file);
    if !file.exists() && public.exists() {
        let why = format!(
            "{} exists, and belongs to another key; choose another file name",
            public.display()
        );
        return Err(Failure::refused(why));
    }
    let key = SecretKey::generate();
    match files::durable::create(file, entry(&key).as_bytes(), 0o600) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists => {
            let shown = file.display();
            let typed = shell_argument(file);
            let why = format!("{shown} exists; `hark key rotate {typed}` adds a key to it");
            return Err(Failure::refused(why));
        }
        written => written.while_doing(format!("write {}", file.display()))?,
    }
    write_public_key(file, &key, "")
}

/// Adds a key. The secret key is written before the public key, so nothing is sealed for a key that could be lost.
fn rotate(file: &Path) -> Outcome<PublicKey> {
    let doing = || format!("change {}", file.display());
    read_secret_keys(file)?;
    // Resolves symbolic links so that they survive the replacement. The lock keeps concurrent rotations from losing a
    // key.
    let real = file.canonicalize().while_doing(doing())?;
    let directory = std::fs::File::open(real.parent().unwrap_or(&real)).while_doing(doing())?;
    directory.lock().while_doing(doing())?;
    let old = read_secret_keys(&real)?;
    let text = files::text::read(&real, FILE_BYTES_MAX).while_doing(doing())?;
    let key = SecretKey::generate();
    let text = entry(&key) + &text;
    if text.len() > FILE_BYTES_MAX {
        let why = format!(
            "{} is full: remove keys that no message needs",
            file.display()
        );
        return Err(Failure::refused(why));
    }
    let others = other_recipients(&public_file(file), &old)?;
    files::durable::replace(&real, text.as_bytes(), 0o600).while_doing(doing())?;
    write_public_key(file, &key, &others)
}

/// Returns the lines of the public key file that belong to other readers, which a rotation must keep.
fn other_recipients(public: &Path, own: &[SecretKey]) -> Outcome<String> {
    if !public.exists() {
        return Ok(String::new());
    }
    let own = Vec::from_iter(own.iter().map(|key| key.public().to_string()));
    let text = files::text::read(public, FILE_BYTES_MAX)
        .while_doing(format!("read {}", public.display()))?;
    let is_own = |line: &str| own.iter().any(|key| key.eq_ignore_ascii_case(line.trim()));
    let others = text.lines().filter(|line| !is_own(line));
    Ok(others.flat_map(|line| [line, "\n"]).collect())
}

fn entry(key: &SecretKey) -> String {
    let id = key.public().id();
    let time = rfc3339(now());
    format!("# {id}, made {time}\n{}\n", *key.exposed())
}

fn write_public_key(file: &Path, key: &SecretKey, others: &str) -> Outcome<PublicKey> {
    let path = public_file(file);
    let key = key.public();
    let path = path.canonicalize().unwrap_or(path);
    let written = files::durable::replace(&path, format!("{key}\n{others}").as_bytes(), 0o644);
    written.while_doing(format!("write {}", path.display()))?;
    Ok(key)
}

fn public_file(file: &Path) -> PathBuf {
    file.with_added_extension("pub")
}

fn shell_argument(path: &Path) -> String {
    // A path that starts with `-` would be parsed as an option.
    match path.to_string_lossy() {
        text if text.starts_with('-') => quoted(&format!("./{text}")),
        text => quoted(&text),
    }
}

fn print_key(out: &mut Out, file: &Path, key: &PublicKey, advice: &str) -> Outcome {
    let made = json!({
        "id": key.id().to_string(),
        "public_key": key.to_string(),
        "secret_file": file.to_string_lossy(),
        "public_file": public_file(file).to_string_lossy(),
    });
    out.show_text(&made, || format!("Made key {}.\n\n{advice}", key.id()))
}

fn show(out: &mut Out, file: &Path) -> Outcome {
    let keys = read_keys(file)?;
    let secret = keys.secret.iter().map(|key| (key.public(), true));
    let all = secret.chain(keys.public.into_iter().map(|key| (key, false)));
    let mut table = Table::new(&["ID", "SECRET", "PUBLIC KEY"]);
    let mut rows = Vec::new();
    for (key, has_secret) in all {
        let id = key.id().to_string();
        let key = key.to_string();
        table.row([id.as_str(), yes_or_no(has_secret), &key]);
        rows.push(json!({ "id": id, "has_secret": has_secret, "public_key": key }));
    }
    out.show(&json!({ "keys": rows }), || table)
}
