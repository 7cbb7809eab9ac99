//! The forwarding instructions of a push, packed into one byte.

/// The number of low bits that hold the level.
const LEVEL_BITS: u32 = 5;
const LEVEL_MAX: u32 = (1 << LEVEL_BITS) - 1;
/// The highest suspect level that fits into the remaining bits.
const SUSPECT_LEVEL_MAX: u32 = 7;

/// The subcubes to which the receiver of a push must forward it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ForwardScope {
    /// The receiver forwards to its subcubes up to this level.
    pub(super) level: u32,
    /// The level of the receiver's subcube that contains a peer which the sender has skipped as suspect, or 0 for none.
    /// The receiver probes that subcube before it forwards to it.
    pub(super) suspect_level: u32,
}

impl ForwardScope {
    pub(super) const fn up_to(level: u32) -> Self {
        Self {
            level,
            suspect_level: 0,
        }
    }

    pub(super) const fn from_number(number: u32) -> Self {
        Self {
            level: number & LEVEL_MAX,
            suspect_level: number >> LEVEL_BITS & SUSPECT_LEVEL_MAX,
        }
    }

    /// Packs the scope. Omits a suspect level that does not fit; the receiver then detects the failure itself.
    pub(super) const fn number(self) -> u32 {
        let suspect_level = match self.suspect_level {
            0..=SUSPECT_LEVEL_MAX => self.suspect_level,
            _ => 0,
        };
        self.level | suspect_level << LEVEL_BITS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_round_trips_through_its_byte() {
        for level in 0..=LEVEL_MAX {
            for suspect_level in 0..=level {
                let scope = ForwardScope {
                    level,
                    suspect_level,
                };
                let number = scope.number();
                assert!(u8::try_from(number).is_ok(), "{scope:?}");
                let known = if suspect_level > 7 { 0 } else { suspect_level };
                let suspect_level = known;
                assert_eq!(
                    ForwardScope::from_number(number),
                    ForwardScope {
                        level,
                        suspect_level
                    }
                );
            }
        }
    }
}
