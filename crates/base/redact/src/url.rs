//! Masks the user information of URLs.

use std::borrow::Cow;

use crate::MASK;

pub fn without_passwords(text: &str) -> Cow<'_, str> {
    if !(text.contains("://") && text.contains('@')) {
        return Cow::Borrowed(text);
    }
    let (mut safe, mut rest) = (String::with_capacity(text.len()), text);
    while let Some(colon) = rest.find("://") {
        let is_scheme = |letter: char| letter.is_ascii_alphanumeric() || "+-.".contains(letter);
        let scheme = rest.split_at(colon).0;
        let begin = scheme.trim_end_matches(is_scheme);
        let (before, from) = rest.split_at(begin.len());
        let quote = before.chars().next_back().filter(|it| "'\"`".contains(*it));
        let end = match quote {
            Some(quote) => from.find([quote, '\n']),
            None => from.find(char::is_whitespace),
        };
        let (url, after) = from.split_at(end.unwrap_or(from.len()));
        safe.push_str(before);
        safe.push_str(&masked_urls(url));
        rest = after;
    }
    safe.push_str(rest);
    Cow::Owned(safe)
}

/// Masks the passwords in a comma-separated list of addresses. A password may contain reserved characters,
/// so everything up to the last `@` counts as login.
pub fn masked_urls(urls: &str) -> String {
    if !urls.contains('@') {
        return urls.to_owned();
    }
    let each: Vec<String> = urls.split(',').map(masked_one).collect();
    each.join(",")
}

fn masked_one(url: &str) -> String {
    let (scheme, rest) = match url.find("://") {
        Some(colon) => url.split_at(colon + "://".len()),
        None => ("", url),
    };
    match rest.rsplit_once('@') {
        Some((login, place)) => match login.split_once(':') {
            Some((name, _)) => format!("{scheme}{name}:{MASK}@{place}"),
            // A login without a colon is a token, or the tail of a password that was split at a comma.
            None => format!("{scheme}{MASK}@{place}"),
        },
        None => match rest.split_once(':') {
            // Not a port, so this is the head of a password that was split at a comma.
            Some((name, port)) if !is_port(port) => format!("{scheme}{name}:{MASK}"),
            _ => url.to_owned(),
        },
    }
}

/// Returns true if a port, and perhaps a path, or the rest of an IPv6 address, follows the first colon.
fn is_port(text: &str) -> bool {
    let port = text.split('/').next().unwrap_or_default();
    port.contains(':') || port.bytes().all(|byte| byte.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_in_a_text_lose_their_passwords() {
        let cases = [
            ("mail ann@example.org", "mail ann@example.org"),
            (
                "http://h:1/ by ann@example.org",
                "http://h:1/ by ann@example.org",
            ),
            (
                "(http://ann:secret@h:1/): refused",
                "(http://ann:***@h:1/): refused",
            ),
            (
                "1 | server = 'http://ann:sec ret@h'\n  | ^",
                "1 | server = 'http://ann:***@h'\n  | ^",
            ),
            (
                "'http://a:x@h' and \"ftp://b:y@h\"",
                "'http://a:***@h' and \"ftp://b:***@h\"",
            ),
            (
                "the server's http://a:x@h it's",
                "the server's http://a:***@h it's",
            ),
            ("://a:x@h ü://b:y@h", "://a:***@h ü://b:***@h"),
        ];
        for (text, expected) in cases {
            assert_eq!(without_passwords(text), expected);
        }
    }
}
