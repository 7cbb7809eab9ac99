//! Finds PEM blocks (RFC 7468) wherever they begin.
//!
//! Line-based parsers silently skip a block whose marker is not alone on its line, which happens when files are
//! concatenated. This parser either reads a block or reports it as damaged.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_PAD_INDIFFERENT;
use zeroize::Zeroizing;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

pub(crate) struct Block<'a> {
    pub(crate) label: &'a str,
    pub(crate) line: usize,
    pub(crate) body: &'a str,
}

/// Returns the blocks that are not commented out. Fails with the line number of the first damaged marker.
pub(crate) fn blocks(text: &str) -> Result<Vec<Block<'_>>, usize> {
    let mut found = Vec::new();
    let mut line = 1;
    let mut pieces = text.split(BEGIN);
    let mut before = pieces.next().unwrap_or_default();
    check_outside(before, line)?;
    line += before.matches('\n').count();
    for piece in pieces {
        let is_commented = is_comment(before.rsplit('\n').next().unwrap_or_default());
        before = match split_block(piece) {
            Some((.., after)) if is_commented => after,
            None if is_commented => piece,
            None => return Err(line),
            Some((label, body, after)) => {
                found.push(Block { label, line, body });
                after
            }
        };
        line += piece.matches('\n').count();
        check_outside(before, line - before.matches('\n').count())?;
    }
    Ok(found)
}

/// Decodes base64 that may contain white space, and line breaks that are escaped as in JSON.
pub(crate) fn decode(text: &str) -> Option<Zeroizing<Vec<u8>>> {
    let mut digits = Zeroizing::new(Vec::with_capacity(text.len()));
    let mut bytes = text.bytes().filter(|byte| !byte.is_ascii_whitespace());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' if matches!(bytes.next()?, b'n' | b'r') => {}
            digit => digits.push(digit),
        }
    }
    let decoded = STANDARD_PAD_INDIFFERENT.decode(&*digits);
    decoded.ok().map(Zeroizing::new)
}

/// Splits the text after a `BEGIN` into label, body and remainder.
fn split_block(piece: &str) -> Option<(&str, &str, &str)> {
    let (label, rest) = piece.split_once(DASHES)?;
    let (body, rest) = rest.split_once(END)?;
    Some((label, body, rest.strip_prefix(label)?.strip_prefix(DASHES)?))
}

/// Fails if the text between blocks has the remains of a marker, for example after an editor has replaced its dashes.
fn check_outside(text: &str, first_line: usize) -> Result<(), usize> {
    let is_marker = |line: &str| {
        let line = line.trim_matches(['-', ' ', '\t']);
        (line.starts_with("BEGIN ") || line.starts_with("END "))
            && (line.ends_with("CERTIFICATE") || line.ends_with("PRIVATE KEY"))
    };
    let position = text.lines().position(is_marker);
    position.map_or(Ok(()), |position| Err(first_line + position))
}

fn is_comment(line: &str) -> bool {
    line.trim_start().starts_with('#')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pem_blocks_are_parsed_and_broken_ones_reported_by_line() {
        let block = "-----BEGIN CERTIFICATE-----\nYQ==\n-----END CERTIFICATE-----";
        let commented = format!("# {}", block.replace('\n', "\n# "));
        let (head, tail) = block.split_at(32);
        let rows = [
            (format!("{block}{block}"), Ok(vec![1, 3])),
            (format!("text\n {block}\r\n\t{block}\n"), Ok(vec![2, 5])),
            (block.replace('\n', " "), Ok(vec![1])),
            (block.replace('\n', "\\r\\n"), Ok(vec![1])),
            (format!("{commented}\n{block}"), Ok(vec![4])),
            (format!("#{block}\n{block}"), Ok(vec![4])),
            (format!("# after -----BEGIN X-----\n{block}"), Ok(vec![2])),
            (format!("{block}\n{head}"), Err(4)),
            (format!("{head}\n{block}"), Err(1)),
            (format!("{block}\n{tail}"), Err(5)),
            (format!("{block}\n{}", &block[1..]), Err(4)),
            (format!("{block}\n{}", block.replace('-', "")), Err(4)),
            (block.replace("END CERTIFICATE", "END KEY"), Err(1)),
        ];
        for (text, expected) in rows {
            let lines = blocks(&text).map(|found| {
                assert!(found.iter().all(|it| *decode(it.body).unwrap() == b"a"));
                Vec::from_iter(found.iter().map(|block| block.line))
            });
            assert_eq!(lines, expected, "{text}");
        }
    }
}
