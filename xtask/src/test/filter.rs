//! The part of nextest's filter language that `.config/nextest.toml` may use: `package`, `binary_id` and `test`, with
//! a name or a `/regex/`, combined by `!`, `&`, `|` and parentheses.

use anyhow::{Context, Result, bail, ensure};
use regex_lite::{Regex, escape};

use super::programs::Test;

#[derive(Debug)]
pub(super) enum Filter {
    Package(Regex),
    BinaryId(Regex),
    Name(Regex),
    Not(Box<Self>),
    All(Vec<Self>),
    Any(Vec<Self>),
}

/// The text that remains to be parsed.
struct Parser<'a>(&'a str);

impl Filter {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut parser = Parser(text);
        let filter = parser.union()?;
        ensure!(parser.0.is_empty(), "unsupported: {}", parser.0);
        Ok(filter)
    }

    pub(super) fn matches(&self, test: &Test<'_>) -> bool {
        match self {
            Self::Package(pattern) => pattern.is_match(&test.program.package),
            Self::BinaryId(pattern) => pattern.is_match(&test.program.id),
            Self::Name(pattern) => pattern.is_match(&test.name),
            Self::Not(filter) => !filter.matches(test),
            Self::All(filters) => filters.iter().all(|it| it.matches(test)),
            Self::Any(filters) => filters.iter().any(|it| it.matches(test)),
        }
    }
}

impl Parser<'_> {
    fn union(&mut self) -> Result<Filter> {
        self.separated("|", Self::intersection).map(Filter::Any)
    }

    fn intersection(&mut self) -> Result<Filter> {
        self.separated("&", Self::operand).map(Filter::All)
    }

    fn separated(
        &mut self,
        by: &str,
        item: fn(&mut Self) -> Result<Filter>,
    ) -> Result<Vec<Filter>> {
        let mut items = vec![item(self)?];
        while self.eat(by) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    fn operand(&mut self) -> Result<Filter> {
        if self.eat("!") || self.eat("not ") {
            return Ok(Filter::Not(Box::new(self.operand()?)));
        }
        let filter = if self.eat("(") {
            self.union()?
        } else if self.eat("package(") {
            Filter::Package(self.pattern(true)?)
        } else if self.eat("binary_id(") {
            Filter::BinaryId(self.pattern(true)?)
        } else if self.eat("test(") {
            Filter::Name(self.pattern(false)?)
        } else {
            bail!("unsupported: {}", self.0);
        };
        ensure!(self.eat(")"), "expected `)` before: {}", self.0);
        Ok(filter)
    }

    /// Parses a matcher. A plain name must match the whole text if `is_exact`, and otherwise a part of it.
    fn pattern(&mut self, is_exact: bool) -> Result<Regex> {
        if self.eat("/") {
            let (regex, rest) = self.0.split_once('/').context("a regex has no end")?;
            self.0 = rest;
            return Ok(Regex::new(regex)?);
        }
        let is_exact = self.eat("=") || is_exact;
        let is_in_name = |it: char| it.is_alphanumeric() || "_-:/".contains(it);
        let end = self.0.find(|it| !is_in_name(it)).unwrap_or(self.0.len());
        let (name, rest) = self.0.split_at(end);
        self.0 = rest;
        let name = escape(name);
        let regex = if is_exact { format!("^{name}$") } else { name };
        Ok(Regex::new(&regex)?)
    }

    fn eat(&mut self, token: &str) -> bool {
        self.0 = self.0.trim_start();
        let rest = self.0.strip_prefix(token);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::super::programs::Program;
    use super::*;

    #[test]
    fn filters_select_as_in_nextest() {
        let program = &Program {
            id: "hark::e2e".into(),
            package: "hark".into(),
            ..Program::default()
        };
        let name = "memory::readers_stall".into();
        let test = Test { program, name };
        for (text, expected) in [
            ("package(hark) & test(/^(disk|memory)::/)", true),
            ("package(hark) & test(/^readers/)", false),
            ("package(har)", false),
            ("binary_id(hark::it) |\n binary_id(hark::e2e)\n", true),
            ("test(readers)", true),
            ("test(=readers)", false),
            ("package(hark) | package(sim) & test(other)", true),
            ("(package(hark) | package(sim)) & test(other)", false),
            ("!package(sim) & not test(stall)", false),
        ] {
            let filter = Filter::parse(text).unwrap();
            assert_eq!(filter.matches(&test), expected, "{text}");
        }
    }

    #[test]
    fn unsupported_filters_are_refused() {
        for text in [
            "",
            "kind(lib)",
            "package(a*)",
            "test(a) - test(b)",
            "test(/a)",
            "(test(a)",
        ] {
            assert!(Filter::parse(text).is_err(), "{text}");
        }
    }
}
