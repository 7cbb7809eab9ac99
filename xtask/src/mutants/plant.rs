//! Plants mutants in source text, each behind a switch, so that one build contains all of them.
//!
//! A mutated function gets one copy of its body per mutant, plus the original. The text must be formatted, because
//! indentation marks the start and end of a body.

use std::fmt::Write as _;
use std::ops::Range;

use anyhow::{Context, Result, bail};

use super::Mutant;

/// The environment variable with the number of the active mutant. Numbers start at 1.
pub(super) const SWITCH: &str = "PLANTED";

/// Returns the switch function. It is appended to `model`, on which every mutated crate depends.
pub(super) fn switch() -> String {
    format!(
        "
extern crate std;

/// Whether this mutant is switched on.
pub fn is_planted(number: u32) -> bool {{
    static PLANTED: std::sync::LazyLock<u32> = std::sync::LazyLock::new(|| {{
        std::env::var(\"{SWITCH}\").map_or(0, |number| number.parse().unwrap())
    }});
    *PLANTED == number
}}
"
    )
}

/// The position of a function in source text.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Function {
    starts_at: usize,
    /// The byte range inside its braces.
    body: (usize, usize),
}

/// Returns `text` with the numbered mutants planted.
pub(super) fn plant(text: &str, mutants: &[(u32, &Mutant)]) -> Result<String> {
    let piece = |from, to| text.get(from..to).context("functions with mutants overlap");
    let mut functions: Vec<(Function, String)> = Vec::new();
    for (number, mutant) in mutants {
        let place = place(text, mutant)?;
        let function = function_around(text, &place)
            .with_context(|| format!("{} is in no function", mutant.name))?;
        let before = piece(function.body.0, place.start)?;
        let after = piece(place.end, function.body.1)?;
        let with_it = mutant.replace;
        let planted =
            format!("if ::model::is_planted({number}) {{ {before}{with_it}{after} }} else ");
        match functions.iter_mut().find(|(known, _)| *known == function) {
            Some((_, all)) => all.push_str(&planted),
            None => functions.push((function, planted)),
        }
    }
    functions.sort_by_key(|(function, _)| function.starts_at);
    let mut planted = String::new();
    let mut done = 0;
    for (function, mutants) in functions {
        let (start, end) = function.body;
        planted.push_str(piece(done, function.starts_at)?);
        // The switch is read at run time, so the function cannot stay `const`.
        let head = piece(function.starts_at, start)?.replacen("const fn", "fn", 1);
        let pristine = piece(start, end)?;
        write!(planted, "{head}{mutants}{{ {pristine} }}")?;
        done = end;
    }
    planted.push_str(piece(done, text.len())?);
    Ok(planted)
}

/// Finds the one range that a mutant replaces.
fn place(text: &str, mutant: &Mutant) -> Result<Range<usize>> {
    let places = occurrences(text, mutant.find);
    let [place] = places.as_slice() else {
        bail!(
            "the table is stale: {} looks for text that occurs {} times in {}",
            mutant.name,
            places.len(),
            mutant.file
        );
    };
    Ok(place.clone())
}

/// Finds the innermost function that contains `place`.
fn function_around(text: &str, place: &Range<usize>) -> Option<Function> {
    let mut starts_at = 0;
    let mut innermost = None;
    for line in text.get(..place.start)?.split_inclusive('\n') {
        if is_function(line) {
            let body = body_from(text, starts_at, indentation(line));
            let body = body.filter(|(start, end)| *start <= place.start && place.end <= *end);
            innermost = body.map(|body| Function { starts_at, body }).or(innermost);
        }
        starts_at += line.len();
    }
    innermost
}

/// Finds the body of the function whose first line is at `starts_at`.
fn body_from(text: &str, starts_at: usize, margin: usize) -> Option<(usize, usize)> {
    let mut at = starts_at;
    let mut opened = None;
    for line in text.get(starts_at..)?.split_inclusive('\n') {
        if indentation(line) == margin {
            let line_end = line.trim_end();
            if opened.is_none() && line_end.ends_with('{') {
                opened = Some(at + line.len());
            } else if line_end.trim_start() == "}" {
                return opened.map(|opened| (opened, at));
            }
        }
        at += line.len();
    }
    None
}

fn indentation(line: &str) -> usize {
    line.len() - line.trim_start_matches(' ').len()
}

fn is_function(line: &str) -> bool {
    let words = line.split_whitespace();
    let mut words = words.skip_while(|word| {
        word.starts_with("pub") || ["async", "const"].contains(word) || word.ends_with(')')
    });
    words.next() == Some("fn")
}

/// Finds all occurrences of `find` in `text`, ignoring white space.
fn occurrences(text: &str, find: &str) -> Vec<Range<usize>> {
    let Some(first) = find.chars().next() else {
        return Vec::new();
    };
    let starts = text.match_indices(first).map(|(start, _)| start);
    starts
        .filter_map(|start| matched_to(text, start, find).map(|end| start..end))
        .collect()
}

/// Returns the end of the match if `find` occurs at `start`.
fn matched_to(text: &str, start: usize, find: &str) -> Option<usize> {
    let mut rest = text.get(start..)?;
    for letter in find.chars().filter(|letter| !letter.is_whitespace()) {
        rest = rest.trim_start().strip_prefix(letter)?;
    }
    Some(text.len() - rest.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "\
impl It {
    pub(super) fn first(&self) -> u8 {
        1
    }

    async fn second(
        &self,
    ) -> u8 {
        self.first() + 2
    }
}
";

    const fn mutant(find: &'static str, replace: &'static str) -> Mutant {
        Mutant {
            name: "it",
            file: "it.rs",
            find,
            replace,
            caught_by: &[],
            why: "",
        }
    }

    #[test]
    fn a_function_gets_one_body_per_mutant_and_keeps_the_original() {
        let plus = mutant("first()+", "first() -");
        let two = mutant("2", "3");
        let planted = plant(TEXT, &[(1, &plus), (2, &two)]).unwrap();
        let words: Vec<&str> = planted.split_whitespace().collect();
        let second = "self.first() - 2 } else if ::model::is_planted(2) { self.first() + 3 } else { self.first() + 2 }";
        assert!(words.join(" ").contains(second), "{planted}");
        assert!(planted.starts_with(TEXT.split("async").next().unwrap()));
    }

    #[test]
    fn a_mutant_must_match_once_and_inside_a_function() {
        for find in ["absent", "impl It", "self"] {
            let mutant = mutant(find, "");
            assert!(plant(TEXT, &[(1, &mutant)]).is_err(), "{find}");
        }
    }
}
