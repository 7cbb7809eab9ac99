//! Reads the scheduling rules of `.config/nextest.toml`, so that our own runner follows them too.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail};
use toml::{Table, Value};

use super::filter::Filter;
use super::programs::Test;

const PATH: &str = ".config/nextest.toml";

#[derive(Debug)]
pub(super) struct Config {
    pub(super) threads: usize,
    groups: Table,
    /// The overrides, and then the profile itself. Each setting comes from the first match that has it.
    rules: Vec<(Filter, Value)>,
}

/// The scheduling of one test.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) priority: i64,
    pub(super) threads: usize,
    /// The name and the number of threads of the test's group.
    pub(super) group: Option<(String, usize)>,
    pub(super) timeout: Duration,
}

impl Config {
    pub(super) fn read(root: &Path) -> Result<Self> {
        Self::parse(&std::fs::read_to_string(root.join(PATH)).context(PATH)?).context(PATH)
    }

    pub(super) fn parse(text: &str) -> Result<Self> {
        let file: Table = text.parse()?;
        let profile = file.get("profile").and_then(|it| it.get("default"));
        let profile = profile.context("no default profile")?;
        let mut rules = Vec::new();
        let overrides = profile.get("overrides").and_then(Value::as_array);
        for rule in overrides.into_iter().flatten() {
            let filter = rule.get("filter").and_then(Value::as_str);
            rules.push((Filter::parse(filter.context("no filter")?)?, rule.clone()));
        }
        rules.push((Filter::All(Vec::new()), profile.clone()));
        let groups = file.get("test-groups").and_then(Value::as_table);
        Ok(Self {
            threads: count(profile.get("test-threads").context("no test-threads")?)?,
            groups: groups.cloned().unwrap_or_default(),
            rules,
        })
    }

    pub(super) fn settings(&self, test: &Test<'_>) -> Result<Settings> {
        let rules = Vec::from_iter(self.rules.iter().filter(|(it, _)| it.matches(test)));
        let setting = |key: &str| rules.iter().find_map(|(_, rule)| rule.get(key));
        let threads = match setting("threads-required") {
            Some(value) if value.as_str() == Some("num-test-threads") => self.threads,
            Some(value) => count(value)?.min(self.threads),
            None => 1,
        };
        let group = setting("test-group").and_then(Value::as_str);
        Ok(Settings {
            priority: setting("priority").and_then(Value::as_integer).unwrap_or(0),
            threads,
            group: group.map(|name| self.group(name)).transpose()?,
            timeout: setting("slow-timeout").map_or(Ok(Duration::MAX), timeout)?,
        })
    }

    fn group(&self, name: &str) -> Result<(String, usize)> {
        let threads = self.groups.get(name).and_then(|it| it.get("max-threads"));
        let threads = threads.with_context(|| format!("{PATH} has no group {name}"))?;
        Ok((name.to_owned(), count(threads)?))
    }
}

fn count(value: &Value) -> Result<usize> {
    match value {
        Value::Integer(count @ 1..) => Ok(usize::try_from(*count)?),
        Value::String(text) if text == "num-cpus" => {
            Ok(std::thread::available_parallelism()?.get())
        }
        _ => bail!("{PATH} has an unsupported number of threads: {value:?}"),
    }
}

fn timeout(value: &Value) -> Result<Duration> {
    let Some(periods) = value.get("terminate-after").and_then(Value::as_integer) else {
        return Ok(Duration::MAX);
    };
    let period = value.get("period").and_then(Value::as_str);
    let seconds = period.and_then(|it| it.strip_suffix('s')?.parse().ok());
    let seconds = seconds.with_context(|| format!("{PATH} must give a period in seconds"))?;
    Ok(Duration::from_secs(seconds) * u32::try_from(periods)?)
}

#[cfg(test)]
mod tests {
    use super::super::programs::Program;
    use super::*;

    #[test]
    fn every_rule_of_the_nextest_configuration_is_supported() {
        let mut config = Config::read(&crate::root()).unwrap();
        let program = &Program::default();
        let name = String::new();
        let test = Test { program, name };
        for (_, rule) in std::mem::take(&mut config.rules) {
            config.rules = vec![(Filter::All(Vec::new()), rule)];
            let settings = config.settings(&test).unwrap();
            assert!(settings.timeout >= Duration::from_secs(60));
        }
    }
}
