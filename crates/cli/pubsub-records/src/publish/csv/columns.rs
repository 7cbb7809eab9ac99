//! Turns a CSV row into a JSON object whose fields are named by the header.

use sorted::SortedMap;
use terminal::exit::Outcome;
use terminal::text::counted;

use super::rows::{Field, Row};
use crate::publish::chunk::line_error;
use crate::publish::fields::{FieldNames, matching_name};

/// The most names that an error lists.
const NAMES_SHOWN_MAX: usize = 20;

#[derive(Debug)]
pub(super) struct Columns {
    /// The names in column order; empty for a column without a name.
    names: Vec<String>,
    line: u64,
    /// Whether the header has a space after every separator. Spaces around unquoted values are then padding, and are trimmed.
    is_padded: bool,
    /// The number of fields in the first data row. It exceeds the number of fields in the header if every row ends with
    /// a separator.
    width: Option<usize>,
    /// The number of columns up to the last one with a name.
    named: usize,
}

impl Columns {
    pub(super) fn new(header: &Row, needed: &FieldNames) -> Outcome<Self> {
        let line = header.lines.first;
        let mut names = Vec::new();
        let mut seen = SortedMap::new();
        for (field, column) in header.fields().zip(1..) {
            let name = text(field).trim();
            if let Some(earlier) = seen.insert(name, column).filter(|_| !name.is_empty()) {
                let why = format_args!(
                    "columns {earlier} and {column} of the header are both named '{name}'; rename one"
                );
                return Err(line_error(line, why));
            }
            names.push(name.to_owned());
        }

        if let Some((option, name)) = needed
            .options()
            .find(|(_, it)| matching_name(names.iter(), it).is_none())
        {
            let more = names.get(NAMES_SHOWN_MAX).map_or("", |_| ", …");
            names.truncate(NAMES_SHOWN_MAX);
            let names = names.join("', '");
            let why = format_args!(
                "the header has no column '{name}' for {option}; it has '{names}'{more}"
            );
            return Err(line_error(line, why));
        }

        let last_named = names.iter().rposition(|name| !name.is_empty());
        Ok(Self {
            named: last_named.map_or(0, |at| at + 1),
            is_padded: names.len() > 1 && header.fields().skip(1).all(|it| it.is_indented),
            names,
            line,
            width: None,
        })
    }

    pub(super) fn names(&self) -> &[String] {
        &self.names
    }

    /// Returns true if `row` repeats the header, as in concatenated files.
    pub(super) fn is_header(&self, row: &Row) -> bool {
        let is_name = |(field, name): (Field<'_>, &String)| {
            files::text::utf_8_text(field.value).map(<[u8]>::trim_ascii) == Ok(name.as_bytes())
        };
        row.fields().zip(&self.names).all(is_name)
    }

    pub(super) fn object(&mut self, row: &Row) -> Outcome<Vec<u8>> {
        self.check_width(row)?;

        let mut json = vec![b'{'];
        for (field, column) in row.fields().zip(1..) {
            let name = self.names.get(column - 1).map_or("", String::as_str);
            let value = match text(field) {
                value if self.is_padded && !field.is_quoted => value.trim_matches(' '),
                value => value,
            };
            if name.is_empty() && value.trim().is_empty() {
                continue;
            }
            // pandas and R write their row labels as a first column without a name.
            if name.is_empty() && column > 1 {
                let why = format_args!(
                    "column {column} has a value, but no name in the header (line {}); name it, or remove any title \
                     above the header",
                    self.line
                );
                return Err(line_error(row.lines.first, why));
            }

            if json.len() > 1 {
                json.push(b',');
            }
            write_string(&mut json, name);
            json.push(b':');
            write_string(&mut json, value);
        }
        json.push(b'}');
        Ok(json)
    }

    /// Refuses a row with missing or extra fields: its values may be in the wrong columns.
    fn check_width(&mut self, row: &Row) -> Outcome {
        let width = row.width();
        let columns = self.names.len();
        let is_first = self.width.is_none();
        let is_usual = *self.width.get_or_insert(width) == width;
        let mut extra = row.fields().skip(columns);
        let has_extra_value = extra.any(|it| !it.value.trim_ascii().is_empty());
        let advice = match width {
            _ if width < self.named => "give each row all its fields, even empty ones",
            _ if width <= columns || is_usual && !has_extra_value => return Ok(()),
            _ => "put a value that contains the separator in quotes",
        };
        let or_header = if is_first {
            ", or remove any title above the header, or set --csv-separator"
        } else {
            ""
        };
        let why = format_args!(
            "it has {}, but the header (line {}) has {columns}; {advice}{or_header}",
            counted(width as u64, "field"),
            self.line
        );
        Err(line_error(row.lines.first, why))
    }
}

/// Returns a field as text. The row's encoding must have been checked already.
fn text(field: Field<'_>) -> &str {
    std::str::from_utf8(field.value).unwrap_or_default()
}

fn write_string(json: &mut Vec<u8>, text: &str) {
    // Writing a string to memory cannot fail.
    drop(serde_json::to_writer(json, text));
}
