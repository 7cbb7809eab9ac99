//! Reads text files written by users: settings, keys, certificates, peer maps and messages.
//!
//! This is the only module that handles text encodings and checks the permissions of secret files.

mod directory;
mod encoding;
mod line_ends;
mod secret;
mod stream;

use std::fmt;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use thiserror::Error;
use zeroize::Zeroizing;

pub use directory::{OpenDirectory, close_to_others};
pub use encoding::{
    TextEncodingError, Utf16Error, ascii, decoded, utf_8_text, without_byte_order_mark,
};
pub use line_ends::{LineEndConverter, LineEndReader};
pub use secret::ExposedFileError;
pub use stream::Utf8Reader;

/// A file that may be binary.
pub struct RawFile {
    pub bytes: Zeroizing<Vec<u8>>,
    /// The result of the permission check: `Ok` only for a regular file whose permissions are suitable for a secret.
    pub privacy: Result<(), TextFileError>,
}

/// Reads a text file of at most `bytes_max` bytes. Strips a byte order mark and decodes UTF-16.
pub fn read(path: &Path, bytes_max: usize) -> Result<Zeroizing<String>, TextFileError> {
    text(File::open(path)?, bytes_max)
}

/// Like [`read`], but fails if other users of the machine can access the file.
pub fn read_secret(path: &Path, bytes_max: usize) -> Result<Zeroizing<String>, TextFileError> {
    let file = File::open(path)?;
    check_privacy(&file)?;
    text(file, bytes_max)
}

pub fn read_bytes(path: &Path, bytes_max: usize) -> Result<RawFile, TextFileError> {
    let file = File::open(path)?;
    Ok(RawFile {
        privacy: check_privacy(&file),
        bytes: bytes(file, bytes_max)?,
    })
}

/// Omits the contents, which may be secret.
impl fmt::Debug for RawFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RawFile").finish_non_exhaustive()
    }
}

fn check_privacy(file: &File) -> Result<(), TextFileError> {
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(TextFileError::NotAFile);
    }
    Ok(secret::check(file, &metadata)?)
}

fn text(file: File, bytes_max: usize) -> Result<Zeroizing<String>, TextFileError> {
    Ok(Zeroizing::new(decoded(&bytes(file, bytes_max)?)?))
}

/// Reads the whole file. The buffer for a regular file never grows, so no copy of a secret remains in freed memory.
fn bytes(file: File, bytes_max: usize) -> Result<Zeroizing<Vec<u8>>, TextFileError> {
    let length = usize::try_from(file.metadata()?.len()).unwrap_or(usize::MAX);
    if length > bytes_max {
        return Err(TextFileError::TooLong { max: bytes_max });
    }
    let capacity = if length == 0 { bytes_max } else { length };
    let mut bytes = Zeroizing::new(Vec::with_capacity(capacity + 64));
    file.take(bytes_max as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > bytes_max {
        return Err(TextFileError::TooLong { max: bytes_max });
    }
    Ok(bytes)
}

/// A failure to read a file. The caller adds the file name.
#[derive(Debug, Error)]
pub enum TextFileError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("this is not a regular file; name a file, not a directory or a pipe")]
    NotAFile,
    #[error("the file is too long: at most {max} bytes are expected here")]
    TooLong { max: usize },
    #[error(transparent)]
    NotText(#[from] TextEncodingError),
    #[error(transparent)]
    Exposed(#[from] ExposedFileError),
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(bytes: &[u8]) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), bytes).unwrap();
        match read(file.path(), 20) {
            Ok(text) => text.to_string(),
            Err(error) => format!("! {error}"),
        }
    }

    #[test]
    fn text_files_are_read_in_common_encodings() {
        let utf_16 =
            |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
        let cases = [
            (b"a = 1\r\n".to_vec(), "a = 1\r\n"),
            (b"\xef\xbb\xbfa = 1".to_vec(), "a = 1"),
            (utf_16("\u{feff}a = 'ü'"), "a = 'ü'"),
            (utf_16("a = 'ü'"), "a = 'ü'"),
            (
                b"a = '\xfc'".to_vec(),
                "! byte 6 is not UTF-8: save the file as UTF-8",
            ),
            (
                vec![b' '; 21],
                "! the file is too long: at most 20 bytes are expected here",
            ),
            (vec![b' '; 20], "                    "),
        ];
        for (bytes, expected) in cases {
            assert_eq!(message(&bytes), expected, "{bytes:?}");
        }
    }

    #[test]
    fn a_directory_is_refused_as_a_secret_file() {
        let directory = tempfile::tempdir().unwrap();
        let error = read_secret(directory.path(), 20).unwrap_err();
        assert!(matches!(error, TextFileError::NotAFile), "{error}");
    }
}
