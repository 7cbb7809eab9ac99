//! Reads passwords and tokens from files, pipes and the keyboard.

use std::fs::File;
use std::io::{IsTerminal as _, Read, stdin};
use std::path::Path;

use http_api::SecretText;
use model::limits::JWT_BYTES_MAX;
use terminal::exit::{Failure, Outcome};
use terminal::output::note;

use crate::prompt::{is_interactive, prompt_password};

/// The maximum size of a file with a secret. It has room for the longest token, even if the file is encoded in UTF-16.
const FILE_BYTES_MAX: u64 = 2 * JWT_BYTES_MAX as u64 + 16;

/// Reads a new password from a file, or prompts for it twice.
pub fn new_password(file: Option<&Path>) -> Outcome<SecretText> {
    let password = match file {
        Some(file) if file != "-" || !stdin().is_terminal() => read_secret(file),
        _ if is_interactive() => prompt_password("New password:", true),
        _ => Err(Failure::usage(
            "there is no terminal to ask for the password: use --password-file FILE, or - for standard input",
        )),
    };
    password.inspect(|password| warn_of_white_space(&password.0))
}

/// Warns if a new password begins or ends with white space. That is allowed, and usually a mistake.
pub fn warn_of_white_space(password: &str) {
    if password.trim() != password {
        note(
            "warning: the new password begins or ends with white space, which counts as part of it",
        );
    }
}

/// Reads a secret, which must be the only non-blank line of a file or pipe. `-` means standard input.
pub fn read_secret(path: &Path) -> Outcome<SecretText> {
    let (source, name): (Box<dyn Read>, _) = if path == "-" {
        (Box::new(stdin()), "standard input".to_owned())
    } else {
        let name = path.display().to_string();
        let file = File::open(path).map_err(|error| Failure::config(format!("{name}: {error}")))?;
        (Box::new(file), name)
    };
    one_line(source).map_err(|why| Failure::config(format!("{name}: {why}")))
}

fn one_line(source: impl Read) -> Result<SecretText, String> {
    let mut bytes = Vec::new();
    let read = source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    if read.map_err(|error| error.to_string())? as u64 > FILE_BYTES_MAX {
        return Err("it is too long for a password or a token".to_owned());
    }
    let text = files::text::decoded(&bytes).map_err(|error| error.to_string())?;
    let mut lines = text.split(['\r', '\n']).filter(|it| !it.trim().is_empty());
    match (lines.next(), lines.next()) {
        (None, _) => Err("it is empty".to_owned()),
        (Some(line), None) => Ok(SecretText(line.to_owned())),
        _ => Err("it has more than one line; keep only the password or token".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_file_may_have_a_byte_order_mark_blank_lines_or_utf_16() {
        let utf_16 = Vec::from_iter(
            "\u{feff}pä ss\r\n"
                .encode_utf16()
                .flat_map(u16::to_le_bytes),
        );
        let rows: [(&[u8], _); 9] = [
            ("pä ss".as_bytes(), Ok("pä ss")),
            ("\u{feff}pä ss\r\n\r\n".as_bytes(), Ok("pä ss")),
            (&utf_16, Ok("pä ss")),
            (b" a \n", Ok(" a ")),
            (b"\n \na\n\t\n ", Ok("a")),
            (b"\n", Err("empty")),
            (b"a\nb\n", Err("more than one line")),
            (b"p\xe4ss", Err("UTF-8")),
            (&[b'a'; FILE_BYTES_MAX as usize + 1], Err("too long")),
        ];
        for (bytes, expected) in rows {
            match (one_line(bytes), expected) {
                (Ok(SecretText(read)), Ok(expected)) => assert_eq!(read, expected),
                (Err(why), Err(expected)) => assert!(why.contains(expected), "{why}"),
                (read, _) => panic!("{bytes:?} gives {read:?}"),
            }
        }
    }
}
