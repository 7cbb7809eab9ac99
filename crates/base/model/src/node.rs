//! Node ids, sites, slots and incarnations.

use core::fmt;
use core::str::FromStr;

use thiserror::Error;

/// The id of a node. Its bits are also the node's coordinates in the cluster's hypercube topology, in which two nodes
/// are neighbours if their ids differ in one bit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u16);

impl NodeId {
    pub const fn binary(self, width: usize) -> BinaryNodeId {
        BinaryNodeId { id: self, width }
    }

    /// Formats the id as a command-line argument that parses back to the same id. Plain decimal does not: `100` parses
    /// as binary 4.
    pub const fn argument(self) -> NodeIdArgument {
        NodeIdArgument(self)
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Debug, Clone, Copy)]
pub struct BinaryNodeId {
    id: NodeId,
    width: usize,
}

impl fmt::Display for BinaryNodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:0width$b}", self.id.0, width = self.width)
    }
}

#[derive(Debug, Clone, Copy)]
pub struct NodeIdArgument(NodeId);

/// Writes decimal, with the prefix `0d` if the digits alone would parse as binary.
impl fmt::Display for NodeIdArgument {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0.0;
        let mut is_binary = rest >= 100;
        while rest > 0 {
            is_binary &= rest % 10 <= 1;
            rest /= 10;
        }
        let prefix = if is_binary { "0d" } else { "" };
        write!(f, "{prefix}{}", self.0)
    }
}

/// Parses a decimal id such as `3`, or a binary id. Three or more digits that are all 0 or 1 (`011`) are binary, and so
/// are any digits after `0b`. A decimal id that would look binary needs the prefix `0d`, as in `0d101`.
impl FromStr for NodeId {
    type Err = NodeIdError;

    fn from_str(text: &str) -> Result<Self, NodeIdError> {
        let (digits, radix) = if let Some(digits) = text.strip_prefix("0b") {
            (digits, 2)
        } else if let Some(digits) = text.strip_prefix("0d") {
            (digits, 10)
        } else if text.len() >= 3 && text.bytes().all(|b| matches!(b, b'0' | b'1')) {
            (text, 2)
        } else {
            (text, 10)
        };
        if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return Err(NodeIdError);
        }
        u16::from_str_radix(digits, radix)
            .map(Self)
            .map_err(|_| NodeIdError)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("a node id is a number from 0 to 65535, in decimal ('3') or in binary ('011' or '0b11')")]
pub struct NodeIdError;

/// A group of nodes: all ids with the same binary prefix. Written with an `x` for each free bit, so `01xx` holds the
/// ids 4 to 7.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Site {
    first: u16,
    free_bits: u8,
}

impl Site {
    pub const EVERYWHERE: Self = Self {
        first: 0,
        free_bits: 16,
    };

    pub fn contains(self, id: NodeId) -> bool {
        self.ids().contains(&id.0)
    }

    pub fn ids(self) -> core::ops::RangeInclusive<u16> {
        let free = u16::MAX.checked_shr(16 - u32::from(self.free_bits));
        self.first..=self.first | free.unwrap_or(0)
    }
}

impl fmt::Display for Site {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.free_bits < 16 && self.first >> self.free_bits > 0 {
            write!(f, "{:b}", self.first >> self.free_bits)?;
        } else if self.free_bits < 16 {
            f.write_str("0")?;
        }
        (0..self.free_bits).try_for_each(|_| f.write_str("x"))
    }
}

impl FromStr for Site {
    type Err = SiteError;

    fn from_str(text: &str) -> Result<Self, SiteError> {
        let fixed = text.trim_end_matches('x');
        let free_bits = text.len() - fixed.len();
        let is_binary = fixed.bytes().all(|b| matches!(b, b'0' | b'1'));
        if text.is_empty() || text.len() > 16 || free_bits == 0 || !is_binary {
            return Err(SiteError);
        }
        let prefix = if fixed.is_empty() {
            0
        } else {
            u32::from_str_radix(fixed, 2).map_err(|_| SiteError)?
        };
        Ok(Self {
            first: u16::try_from(prefix << free_bits).map_err(|_| SiteError)?,
            free_bits: u8::try_from(free_bits).map_err(|_| SiteError)?,
        })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error(
    "a site is the beginning of an id in binary and an 'x' for each free digit: '01xx' holds the ids 4 to 7"
)]
pub struct SiteError;

/// A node's sequence number in the cluster. Unlike node ids, slots are dense and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Slot(pub u32);

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The number of times that a node id has registered. Each boot increments it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn node_ids_are_parsed_in_every_notation() {
        let cases = [
            ("3", Ok(3)),
            ("011", Ok(3)),
            ("0b11", Ok(3)),
            ("10", Ok(10)),
            ("101", Ok(5)),
            ("0d101", Ok(101)),
            ("102", Ok(102)),
            ("65535", Ok(65535)),
            ("65536", Err(NodeIdError)),
            ("", Err(NodeIdError)),
            ("0b", Err(NodeIdError)),
            ("0b2", Err(NodeIdError)),
            ("-1", Err(NodeIdError)),
            ("+1", Err(NodeIdError)),
            ("0d+1", Err(NodeIdError)),
            ("A", Err(NodeIdError)),
        ];
        for (text, expected) in cases {
            assert_eq!(text.parse(), expected.map(NodeId), "{text:?}");
        }
        assert_eq!(NodeId(3).binary(4).to_string(), "0011");
        assert_eq!(NodeId(9).binary(2).to_string(), "1001");
    }

    #[test]
    fn the_argument_form_round_trips() {
        for id in (0..=u16::MAX).map(NodeId) {
            assert_eq!(id.argument().to_string().parse(), Ok(id));
        }
        let typed =
            [0, 1, 11, 99, 100, 101, 112, 1111, 2111].map(|id| NodeId(id).argument().to_string());
        let expected = [
            "0", "1", "11", "99", "0d100", "0d101", "112", "0d1111", "2111",
        ];
        assert_eq!(typed, expected);
    }

    #[test]
    fn site_patterns_are_parsed_into_id_ranges() {
        let cases: [(&str, u16, u16); 5] = [
            ("01xx", 4, 7),
            ("x", 0, 1),
            ("0x", 0, 1),
            ("1x", 2, 3),
            ("xxxxxxxxxxxxxxxx", 0, u16::MAX),
        ];
        for (text, first, last) in cases {
            let site: Site = text.parse().unwrap();
            assert_eq!(site.ids(), first..=last, "{text}");
            assert_eq!(site.to_string().parse(), Ok(site), "{text}");
            assert!(site.contains(NodeId(first)) && site.contains(NodeId(last)));
        }
        for bad in ["", "01", "x1", "2x", "0X", "xxxxxxxxxxxxxxxxx", "-x"] {
            assert_eq!(bad.parse::<Site>(), Err(SiteError), "{bad:?}");
        }
    }
}
