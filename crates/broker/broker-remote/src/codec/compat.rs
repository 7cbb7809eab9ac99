//! The encoding of error causes, which all releases send as text.
//!
//! A cause is encoded as its message. Decoding recognises the texts that a receiver acts on, and keeps any other text
//! as `Reported`. This is the only place that inspects the text of an error.

use broker_api::error::{
    InvalidSetting, LimitExceeded, LoginError, Outage, PermissionError, RegistrationBlocker,
    StoreFailure, TopicRef,
};
use wire::codec::{Coded, DecodeError};

use super::{Reader, RpcFormat, Writer};

/// Released nodes compare these two texts to decide whether to retry elsewhere, so they must never change.
const DEPOSED: &str = "it no longer leads the partition";
const DRAINED: &str = "this node is drained and takes nothing for gossiped topics";

pub(crate) fn parse_outage(text: &str) -> Outage {
    match text {
        DEPOSED => Outage::Deposed,
        DRAINED => Outage::Drained,
        _ => Outage::Reported {
            text: text.into(),
            advises_retry: text.contains("try again"),
        },
    }
}

impl Coded<RpcFormat> for Outage {
    fn write(&self, to: &mut Writer) {
        to.put(&match self {
            Self::Deposed => DEPOSED.to_owned(),
            Self::Drained => DRAINED.to_owned(),
            other => other.to_string(),
        });
    }

    fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(parse_outage(&from.get::<String>()?))
    }
}

macro_rules! coded_as_text {
    ($($name:ty => $parse:expr,)*) => {$(
        impl Coded<RpcFormat> for $name {
            fn write(&self, to: &mut Writer) {
                to.put(&self.to_string());
            }

            fn read(from: &mut Reader<'_>) -> Result<Self, DecodeError> {
                Ok($parse(from.get::<String>()?.as_str().into()))
            }
        }
    )*};
}

coded_as_text! {
    TopicRef => std::convert::identity,
    InvalidSetting => Self::Reported,
    LimitExceeded => Self::Reported,
    StoreFailure => Self::Reported,
    RegistrationBlocker => Self::Reported,
    LoginError => Self::Reported,
    PermissionError => Self::Reported,
}

#[cfg(test)]
mod tests {
    use broker_api::error::{FetchError, PublishError, TopicError};
    use model::NodeId;

    use super::*;

    /// Returns an error with these tags and this cause, laid out as the released nodes do.
    fn released(tags: &[u8], text: &str) -> Vec<u8> {
        let length = u32::try_from(text.len()).unwrap().to_be_bytes();
        [tags, &length, text.as_bytes()].concat()
    }

    #[test]
    fn texts_that_released_nodes_compare_are_translated_both_ways() {
        for (cause, text) in [
            (Outage::Deposed, "it no longer leads the partition"),
            (
                Outage::Drained,
                "this node is drained and takes nothing for gossiped topics",
            ),
        ] {
            let error = PublishError::LeaderUnavailable(cause);
            assert_eq!(Writer::encode(&error), released(&[12], text));
            assert_eq!(Reader::new(&released(&[12], text)).last(), Ok(error));
        }
    }

    #[test]
    fn other_causes_keep_their_text_and_message() {
        use PublishError::{LeaderUnavailable, Topic};
        let full = Outage::from(TopicError::Full);
        let rows: [(PublishError, &[u8], &str); 5] = [
            (
                LeaderUnavailable(Outage::Down(NodeId(2))),
                &[12],
                "node 2 is down",
            ),
            (
                LeaderUnavailable(Outage::Rejected(NodeId(2), Box::new(full))),
                &[12],
                "node 2: the disk is full; free space, or shorten the retention of topics (--retention), and try again",
            ),
            (Topic(TopicError::Unknown("t".into())), &[1, 1], "t"),
            // Released nodes may leave the name empty.
            (Topic(TopicError::Unknown("".into())), &[1, 1], ""),
            (PublishError::stopping(), &[11], "the node is stopping"),
        ];
        for (error, tags, text) in rows {
            let bytes = released(tags, text);
            assert_eq!(Writer::encode(&error), bytes, "{error}");
            let read: PublishError = Reader::new(&bytes).last().unwrap();
            assert_eq!(read.to_string(), error.to_string());
            assert_eq!(read.code(), error.code());
        }
    }

    #[test]
    fn reported_advice_to_retry_is_not_repeated() {
        for text in ["busy", "busy; try again"] {
            let error = FetchError::Unavailable(parse_outage(text));
            assert_eq!(error.to_string(), "busy; try again");
        }
    }
}
