//! What a node that gets a push has to do with it, as one number that fits into a byte.

/// How many bits the level takes.
const LEVEL_BITS: u32 = 5;
const LEVEL_MAX: u32 = (1 << LEVEL_BITS) - 1;
/// The highest doubtful level that there is room for.
const DOUBTFUL_MAX: u32 = 7;

/// Which parts of the cube the receiver hands records on to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Scope {
    /// Those across from it up to this level.
    pub(super) level: u32,
    /// The level at which it should ask for a sign of life first, because the sender had no answer from there; 0 for
    /// none.
    pub(super) doubtful: u32,
}

impl Scope {
    pub(super) const fn up_to(level: u32) -> Self {
        Self { level, doubtful: 0 }
    }

    pub(super) const fn from_number(number: u32) -> Self {
        Self {
            level: number & LEVEL_MAX,
            doubtful: number >> LEVEL_BITS & DOUBTFUL_MAX,
        }
    }

    /// Leaves out a doubtful level that does not fit: the receiver finds out by itself.
    pub(super) const fn number(self) -> u32 {
        let doubtful = match self.doubtful {
            0..=DOUBTFUL_MAX => self.doubtful,
            _ => 0,
        };
        self.level | doubtful << LEVEL_BITS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scope_survives_as_a_byte() {
        for level in 0..=LEVEL_MAX {
            for doubtful in 0..=level {
                let scope = Scope { level, doubtful };
                let number = scope.number();
                assert!(u8::try_from(number).is_ok(), "{scope:?}");
                let known = if doubtful > 7 { 0 } else { doubtful };
                let doubtful = known;
                assert_eq!(Scope::from_number(number), Scope { level, doubtful });
            }
        }
    }
}
