//! Recognises passwords by their context.

use std::ops::Range;
use std::path::Path;

use crate::shape::ends_with;
use crate::url::password_in;

/// Endings of the names of variables, options and fields that hold a secret.
const SECRET_NAMES: [&str; 6] = [
    "password",
    "passwd",
    "token",
    "secret",
    "storage_key",
    "storage-key",
];
/// The minimum length of a password in `NAME:PASSWORD`. Shorter text after a colon is more likely a mistyped port.
const PASSWORD_MIN: usize = 6;
const FILE_EXTENSIONS: [&str; 8] = [
    "txt", "token", "key", "pem", "pw", "pass", "password", "secret",
];

/// Returns true if a variable, option or field of this name holds a secret, as `HARK_PASSWORD` does.
pub fn is_secret_name(name: &str) -> bool {
    SECRET_NAMES.iter().any(|ending| ends_with(name, ending))
}

/// Returns true if the value exists as a file or looks like a path. For an option that expects a secret's file, this
/// shows that the user did not pass the secret itself.
pub fn is_plausible_path(path: &Path) -> bool {
    let is_directory = |parent: &Path| parent.parent().is_some() && parent.is_dir();
    let has_extension = FILE_EXTENSIONS
        .iter()
        .any(|it| path.extension() == Some(it.as_ref()));
    path.symlink_metadata().is_ok()
        || path.ancestors().skip(1).any(is_directory)
        || path.starts_with("~")
        || has_extension && !path.to_string_lossy().contains(':')
}

/// Finds the values in `password=VALUE` and `"password": "VALUE"`, and likewise for every other name that denotes a
/// secret.
pub(crate) fn assigned(text: &str) -> Vec<Range<usize>> {
    let mut values = Vec::new();
    let mut end = 0;
    for (at, _) in text.match_indices(['=', ':']) {
        if at >= end
            && let Some(value) = value_after(text, at)
        {
            end = value.end;
            values.push(value);
        }
    }
    values
}

/// Finds the passwords in quoted addresses of the form `"NAME:PASSWORD@HOST"`, which is how a JSON parser's error
/// message shows an address.
pub(crate) fn in_quoted_logins(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut start = 0;
    let mut is_escaped = false;
    let parts = text.split(move |letter| {
        let is_quote = letter == '"' && !is_escaped;
        is_escaped = letter == '\\' && !is_escaped;
        is_quote
    });
    parts.filter_map(move |part| {
        let at = start;
        start += part.len() + 1;
        let (name, rest) = part.split_once(':')?;
        let is_quoted = at > 0 && start <= text.len();
        // Skip prose, in which a space follows the colon, and URLs with a scheme, which are already masked.
        let is_login = is_user_name(name) && !rest.starts_with(' ') && !rest.starts_with("//");
        let password = password_in(part).filter(|_| is_quoted && is_login)?;
        Some(at + password.start..at + password.end)
    })
}

fn is_user_name(name: &str) -> bool {
    let is_allowed = |it: char| it.is_alphanumeric() || "._-@".contains(it);
    name.starts_with(char::is_alphabetic) && name.chars().all(is_allowed)
}

fn value_after(text: &str, separator: usize) -> Option<Range<usize>> {
    let (name, rest) = text.split_at_checked(separator)?;
    let (name, rest, ends): (_, _, &[char]) = match rest.strip_prefix('=') {
        Some(rest) => (name, rest, &[' ', '\n', '&', '"', '\'', '`']),
        None => {
            let rest = rest.get(1..)?.trim_start().strip_prefix('"')?;
            (name.strip_suffix('"')?, rest, &['"'])
        }
    };
    let value = is_secret_name(name).then(|| rest.split(ends).next())??;
    let is_placeholder = value
        .chars()
        .all(|it| it.is_ascii_uppercase() || "…,.;".contains(it));
    // Help text shows an unset variable as `[env: NAME=]`.
    let is_unset = value == "]";
    let start = text.len() - rest.len();
    (!is_placeholder && !is_unset).then(|| start..start + value.len())
}

/// Returns the password in a whole argument of the form `NAME:PASSWORD`, `NAME:PASSWORD@HOST` or `password=PASSWORD`.
pub(crate) fn in_argument(argument: &str) -> Option<&str> {
    if let Some((name, value)) = argument.split_once('=') {
        if is_secret_name(name) {
            return Some(value);
        } else if name.starts_with("--") {
            return in_login(value);
        }
    }
    in_login(argument)
}

fn in_login(text: &str) -> Option<&str> {
    if let Some((_, rest)) = text.split_once("://") {
        return match rest.rsplit_once('@') {
            Some((login, _)) => Some(login.split_once(':')?.1),
            // Without an `@`, the URL may be a login whose host was left out: `http://NAME:PASSWORD`.
            None => in_login(rest.split(',').next()?),
        };
    }
    let (name, rest) = text.split_once(':')?;
    if !is_user_name(name) {
        return None;
    }
    let password = rest.rsplit_once('@').map_or(rest, |(password, _)| password);
    let port = rest.split(['/', ',']).next()?;
    let is_address = text.parse::<std::net::Ipv6Addr>().is_ok()
        || rest.starts_with(':')
        || port.parse::<u16>().is_ok();
    (!is_address && rest.len() >= PASSWORD_MIN).then_some(if password.len() >= PASSWORD_MIN {
        password
    } else {
        rest
    })
}
