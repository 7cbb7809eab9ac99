//! A macro for enums that are encoded as one byte.

/// Defines a `u8` enum together with `ALL` and `from_number`, so that neither can miss a variant.
macro_rules! numbered {
    (
        $(#[$about:meta])*
        $visibility:vis enum $name:ident {
            $($(#[$about_one:meta])* $one:ident = $number:literal,)+
        }
    ) => {
        $(#[$about])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr(u8)]
        $visibility enum $name {
            $($(#[$about_one])* $one = $number,)+
        }

        impl $name {
            pub const ALL: [Self; [$($number),+].len()] = [$(Self::$one),+];

            pub const fn from_number(number: u8) -> Option<Self> {
                match number {
                    $($number => Some(Self::$one),)+
                    _ => None,
                }
            }
        }
    };
}

pub(crate) use numbered;
