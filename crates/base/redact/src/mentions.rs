//! Adds names to the node ids in a message.
//!
//! Most of the code that writes `node 2 is down` knows only ids, and the text may come from another node. So names are
//! added once, where a message leaves the program.

/// The words that precede one id.
const BEFORE_ONE: [&str; 2] = ["node ", "Node "];
/// The words that precede a list of ids.
const BEFORE_LIST: [&str; 4] = ["nodes ", "Nodes ", "learners: ", "voters to: "];
const LIST_SEPARATORS: [&str; 2] = [", ", " and "];

/// Rewrites `node 2` to `node 2 (C)`, and `nodes 1 and 2` to `nodes 1 (B) and 2 (C)`. Leaves quoted words, options and
/// ids that are already followed by their name unchanged.
pub fn name_nodes<'a>(text: &str, name_of: impl Fn(u16) -> Option<&'a str>) -> String {
    let mut named = String::with_capacity(text.len());
    let mut rest = text;
    let mut is_in_list = false;
    while let Some((before, from_digits)) = rest
        .find(|it: char| it.is_ascii_digit())
        .and_then(|at| rest.split_at_checked(at))
    {
        let after = from_digits.trim_start_matches(|it: char| it.is_ascii_digit());
        let digits = from_digits.strip_suffix(after).unwrap_or_default();
        named.push_str(before);
        is_in_list =
            ends_with_word(&named, &BEFORE_LIST) || is_in_list && LIST_SEPARATORS.contains(&before);
        let is_mention = is_in_list || ends_with_word(&named, &BEFORE_ONE);
        named.push_str(digits);
        rest = after;
        let id = digits.parse::<u16>().ok();
        let id = id.filter(|id| is_mention && id.to_string() == digits && ends_word(after));
        if let Some(name) = id.and_then(&name_of) {
            let suffix = [" (", name, ")"].concat();
            named.push_str(&suffix);
            rest = after.strip_prefix(&suffix).unwrap_or(after);
        }
    }
    named + rest
}

fn ends_with_word(text: &str, words: &[&str]) -> bool {
    let mut starts = words.iter().filter_map(|word| text.strip_suffix(word));
    starts.any(|start| start.is_empty() || start.ends_with([' ', '(']))
}

/// Returns true if the number before `after` ends there. Returns false if the number is the start of an address, a name
/// or a fraction.
fn ends_word(after: &str) -> bool {
    let after = after.strip_prefix(['.', ':']).unwrap_or(after);
    !after.starts_with(|it: char| it.is_alphanumeric() || "-_/".contains(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(text: &str) -> String {
        name_nodes(text, |id| ["A", "B", "010"].get(usize::from(id)).copied())
    }

    #[test]
    fn mentions_of_nodes_get_their_names_once() {
        let cases = [
            ("node 1 is down", "node 1 (B) is down"),
            ("Node 0: é, see node 2.", "Node 0 (A): é, see node 2 (010)."),
            ("from node 1, 2 times", "from node 1 (B), 2 times"),
            (
                "nodes 2, 7 and 0 lack 1 and 2",
                "nodes 2 (010), 7 and 0 (A) lack 1 and 2",
            ),
            ("adds learners: 0, 1", "adds learners: 0 (A), 1 (B)"),
            ("(node 1)", "(node 1 (B))"),
        ];
        for (text, expected) in cases {
            assert_eq!(named(text), expected);
            assert_eq!(named(expected), expected);
        }
    }

    #[test]
    fn other_numbers_are_unchanged() {
        for text in [
            "",
            "node 7 and node 99999999",
            "node 1.2.3.4:7070",
            "node 001",
            "node 1st, node 1-a, node 1/0",
            "the group 'node 1' and inode 1",
            "run `hark subscribe t --node 1` or `hark node drain 1`",
        ] {
            assert_eq!(named(text), text);
        }
    }
}
