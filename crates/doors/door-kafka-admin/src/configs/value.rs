//! The types of settings, and the validation of their values.

/// The type of a setting, with the values that it allows.
#[derive(Debug, Clone, Copy)]
pub(crate) enum ValueType {
    Boolean,
    Text,
    OneOf(&'static [&'static str]),
    Int(i32, i32),
    /// A 64-bit integer with this minimum.
    Long(i64),
    /// A number from 0 to 1.
    Ratio,
    ListOf(&'static [&'static str]),
    /// `*`, or a list of `partition:broker`.
    Replicas,
}

impl ValueType {
    /// Returns Kafka's code of the type.
    pub(crate) const fn code(self) -> i8 {
        match self {
            Self::Boolean => 1,
            Self::Text | Self::OneOf(_) => 2,
            Self::Int(..) => 3,
            Self::Long(_) => 5,
            Self::Ratio => 6,
            Self::ListOf(_) | Self::Replicas => 7,
        }
    }

    pub(super) const fn is_list(self) -> bool {
        matches!(self, Self::ListOf(_) | Self::Replicas)
    }

    /// Returns a value in its canonical form, or `None` if it is not allowed.
    pub(super) fn normalize(self, text: &str) -> Option<String> {
        let text = text.trim();
        let integer = |min: i64, max: i64| {
            let number = text.parse().ok().filter(|it| (min..=max).contains(it));
            number.map(|number: i64| number.to_string())
        };
        match self {
            Self::Boolean => {
                Some(text.to_ascii_lowercase()).filter(|it| it == "true" || it == "false")
            }
            Self::Text => Some(text.to_owned()),
            Self::OneOf(allowed) => allowed.contains(&text).then(|| text.to_owned()),
            Self::Int(min, max) => integer(min.into(), max.into()),
            Self::Long(min) => integer(min, i64::MAX),
            Self::Ratio => {
                let ratio = text.parse().ok().filter(|it| (0.0..=1.0).contains(it));
                ratio.map(|ratio: f64| format!("{ratio:?}"))
            }
            Self::ListOf(allowed) => list(text, |item| allowed.contains(&item)),
            Self::Replicas => list(text, |item| text == "*" || is_replica(item)),
        }
    }

    /// Describes the allowed values, for an error message of the form "NAME must be ...".
    pub(super) fn expectation(self) -> String {
        match self {
            Self::Boolean => "true or false".to_owned(),
            Self::Text => "text".to_owned(),
            Self::OneOf(allowed) => format!("one of: {}", allowed.join(", ")),
            Self::Int(min, max) => format!("an integer from {min} to {max}"),
            Self::Long(min) => format!("an integer of at least {min}"),
            Self::Ratio => "a number from 0 to 1".to_owned(),
            Self::ListOf(allowed) => format!("a list of: {}", allowed.join(", ")),
            Self::Replicas => "'*' or a list of partition:broker".to_owned(),
        }
    }
}

pub(super) fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|item| !item.is_empty())
}

/// Joins the distinct items of a list, if all are valid.
fn list(text: &str, is_valid: impl Fn(&str) -> bool) -> Option<String> {
    let mut seen = std::collections::HashSet::new();
    let distinct: Vec<&str> = items(text).filter(|item| seen.insert(*item)).collect();
    distinct
        .iter()
        .all(|item| is_valid(item))
        .then(|| distinct.join(","))
}

fn is_replica(item: &str) -> bool {
    let is_number = |text: &str| text.parse::<u32>().is_ok();
    item.split_once(':')
        .is_some_and(|(partition, broker)| is_number(partition) && is_number(broker))
}
