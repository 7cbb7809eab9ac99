//! Distinguishes UTF-8 from Windows-1252, which Excel writes for "CSV" in Western languages. The first row that is not
//! ASCII determines the encoding.

use terminal::exit::Outcome;

use super::rows::Row;
use crate::publish::chunk::line_error;

/// The characters of the bytes 0x80 to 0x9f in Windows-1252. Every other byte equals its Unicode code point.
const HIGH_CHARACTERS: [char; 32] = [
    '€', UNUSED, '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', UNUSED, 'Ž', UNUSED,
    UNUSED, '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', UNUSED, 'ž', 'Ÿ',
];
const UNUSED: char = char::REPLACEMENT_CHARACTER;
/// The number of consecutive accented letters that indicates a non-Western encoding. No Western word has this many in a
/// row, but words in other alphabets do when decoded as Windows-1252.
const FOREIGN_RUN: usize = 4;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Encoding {
    #[default]
    Undecided,
    Utf8,
    Windows1252,
}

impl Encoding {
    /// Returns the row in UTF-8, or `None` if it needs no conversion.
    pub(super) fn convert(
        &mut self,
        row: &Row,
        warnings: &mut Vec<String>,
    ) -> Outcome<Option<Row>> {
        let values = || row.fields().map(|it| it.value);
        if values().all(<[u8]>::is_ascii) {
            return Ok(None);
        }

        let is_utf_8 = values().all(|it| std::str::from_utf8(it).is_ok());
        let why = match *self {
            Self::Undecided | Self::Utf8 if is_utf_8 => {
                *self = Self::Utf8;
                return Ok(None);
            }
            Self::Utf8 => "it is not UTF-8, although earlier lines are",
            Self::Windows1252 if values().any(is_clearly_utf_8) => {
                "it has UTF-8, although earlier lines are Windows-1252"
            }
            _ if values().any(is_clearly_utf_8) => "it mixes UTF-8 with another encoding",
            _ if !values().all(is_western) => "it is neither UTF-8 nor Windows-1252",
            _ => {
                if std::mem::replace(self, Self::Windows1252) == Self::Undecided {
                    warnings.push("the input is not UTF-8; it is read as Windows-1252, and published as UTF-8".to_owned());
                }
                return Ok(Some(
                    row.map(|value| value.iter().copied().map(character).collect()),
                ));
            }
        };

        Err(line_error(
            row.lines.first,
            format_args!("{why}; save the file as CSV UTF-8"),
        ))
    }
}

fn character(byte: u8) -> char {
    let high = byte
        .checked_sub(0x80)
        .and_then(|it| HIGH_CHARACTERS.get(usize::from(it)));
    high.copied().unwrap_or_else(|| char::from(byte))
}

fn is_western(value: &[u8]) -> bool {
    let mut words = value.split(|byte| !character(*byte).is_alphabetic() || byte.is_ascii());
    words.all(|it| it.len() < FOREIGN_RUN) && value.iter().all(|it| character(*it) != UNUSED)
}

/// Returns whether a value is valid UTF-8 and unlikely to be Windows-1252. Returns false for ASCII. Also returns false
/// for Windows-1252 text such as `CAFÉ®` or `Spaß…`, whose last two bytes happen to form a rare character in UTF-8.
fn is_clearly_utf_8(value: &[u8]) -> bool {
    let before = std::iter::once(&b' ').chain(value);
    let mut pairs = before.zip(value.iter().copied().map(character));
    let is_unlike_western = |(before, it): (&u8, char)| match it {
        'ß' => !before.is_ascii_alphabetic(),
        'Æ'..='Þ' => !before.is_ascii_uppercase(),
        // The remaining bytes that can start a multi-byte character in UTF-8.
        'Â'..='ô' => true,
        _ => false,
    };
    std::str::from_utf8(value).is_ok() && pairs.any(is_unlike_western)
}
