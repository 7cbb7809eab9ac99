//! Numbered messages, so that lost ones can be identified.

use bytes::Bytes;

/// Width of the decimal number at the start of each message.
const DIGITS: usize = 16;

/// A generator of fixed-size messages. With N publishers, each uses every Nth number.
#[derive(Debug, Clone)]
pub(crate) struct Messages {
    next: u64,
    step: u64,
    filler: String,
}

impl Messages {
    /// Creates the generator for publisher `index` of `publishers`.
    pub(crate) fn new(size: u32, index: u64, publishers: u64) -> Self {
        Self {
            next: index,
            step: publishers,
            filler: "x".repeat((size as usize).saturating_sub(DIGITS)),
        }
    }

    pub(crate) fn make(&mut self) -> Bytes {
        let number = self.next;
        let filler = &self.filler;
        self.next += self.step;
        format!("{number:0DIGITS$}{filler}").into()
    }
}

/// Parses a message's number.
pub(crate) fn number(message: &[u8]) -> Option<u64> {
    let digits = std::str::from_utf8(message.get(..DIGITS)?).ok()?;
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::{Messages, number};

    #[test]
    fn a_message_has_its_size_and_its_number() {
        let mut messages = Messages::new(100, 3, 64);
        for expected in [3, 67, 131] {
            let message = messages.make();
            assert_eq!((message.len(), number(&message)), (100, Some(expected)));
        }
    }
}
