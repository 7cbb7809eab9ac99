//! Random 128-bit ids, written as 32 lower-case hexadecimal digits.

use core::fmt;
use core::str::FromStr;

use thiserror::Error;

macro_rules! identity {
    ($(#[$doc:meta])* $name:ident, $error:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name([u8; 16]);

        impl $name {
            pub const fn from_bytes(bytes: [u8; 16]) -> Self {
                Self(bytes)
            }

            pub const fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self)
            }
        }

        impl FromStr for $name {
            type Err = $error;

            fn from_str(text: &str) -> Result<Self, $error> {
                bytes_of(text).map(Self).ok_or($error)
            }
        }
    };
}

identity! {
    /// The id of a topic, used in directory names and on the wire. Ids are never reused: a topic that is deleted and
    /// recreated under the same name gets a new id.
    TopicId, TopicIdError
}
identity! {
    /// The id of a cluster, assigned when the cluster is founded.
    ClusterId, IdentityError
}
identity! {
    /// The id of a data directory. A wiped disk gets a new id.
    StorageId, IdentityError
}
identity! {
    /// The id of one start of a node's process. It is random, so two processes never share one, even on copies of the
    /// same data directory.
    BootId, IdentityError
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("a topic id is 32 lower-case hexadecimal digits")]
pub struct TopicIdError;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
#[error("an identity is 32 lower-case hexadecimal digits")]
pub struct IdentityError;

/// Parses 32 lower-case hexadecimal digits. Upper case and signs are rejected, so that each id has one spelling.
fn bytes_of(text: &str) -> Option<[u8; 16]> {
    let is_digit = |b: u8| b.is_ascii_digit() || (b'a'..=b'f').contains(&b);
    if text.len() != 32 || !text.bytes().all(is_digit) {
        return None;
    }
    u128::from_str_radix(text, 16).ok().map(u128::to_be_bytes)
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn an_id_round_trips_through_text() {
        let bytes = [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 255];
        let topic = TopicId::from_bytes(bytes);
        let storage = StorageId::from_bytes(bytes);
        assert_eq!(topic.to_string(), "000102030405060708090a0b0c0d0eff");
        assert_eq!(topic.to_string().parse(), Ok(topic));
        assert_eq!(storage.to_string().parse(), Ok(storage));
        assert_eq!(format!("{topic:?}"), format!("TopicId({topic})"));
    }

    #[test]
    fn invalid_ids_are_rejected() {
        for bad in [
            "",
            "+0",
            "0123456789ABCDEF0123456789ABCDEF",
            "+123456789abcdef0123456789abcdef",
            "0123456789abcdef0123456789abcdef0",
        ] {
            assert_eq!(bad.parse::<TopicId>(), Err(TopicIdError), "{bad:?}");
            assert_eq!(bad.parse::<BootId>(), Err(IdentityError), "{bad:?}");
        }
    }
}
