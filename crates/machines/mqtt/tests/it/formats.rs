//! The encodings of records, requests and replies.

use std::fmt::Debug;
use std::sync::Arc;

use model::{NodeId, Offset, PartitionIndex, Rng, Timestamp};
use mqtt::coordinator::{ConnectRequest, Disconnection, Reply, Request, SessionTable, StateRecord};
use mqtt::{
    ByteString, ConnectionId, DeliveryOptions, Filter, InFlightPublish, Message, MessageId,
    NodeRun, PacketId, PacketIdState, Position, Properties, PublishIntent, PublishStage, Qos,
    RetainedReplay, SessionExpiry, SessionHeader, SessionProgress, SessionUpdate, StoredSession,
    Subscription, SubscriptionChange, SubscriptionOptions, Will,
};
use wire::Cursor;
use wire::codec::DecodeError;

use crate::fixtures::topic;
use crate::log::{cursor, link_id};

const SEEDS: u64 = 100;

/// A source of arbitrary values.
struct Generator(Rng);

#[test]
fn released_samples_are_read_as_before() {
    test_support::check_golden("state", |kind, bytes| match kind {
        "record" => StateRecord::decode(&bytes)
            .map(|it| (it.encode(), format!("{it:?}")))
            .unwrap(),
        "request" => Request::decode(&bytes)
            .map(|it| (it.encode(), format!("{it:?}")))
            .unwrap(),
        _ => Reply::decode(&bytes)
            .map(|it| (it.encode(), format!("{it:?}")))
            .unwrap(),
    });
}

#[test]
fn values_round_trip() {
    for seed in 0..SEEDS {
        let mut values = Generator(Rng::new(seed));
        check(
            seed,
            &values.records(),
            StateRecord::encode,
            StateRecord::decode,
        );
        check(seed, &values.requests(), Request::encode, Request::decode);
        check(seed, &values.replies(), Reply::encode, Reply::decode);
    }
}

#[test]
fn a_table_takes_any_records_and_returns_their_memory() {
    let mut table = SessionTable::default();
    for seed in 0..SEEDS {
        Generator(Rng::new(seed))
            .records()
            .into_iter()
            .for_each(|it| table.apply(it));
    }
    assert!(table.bytes() > 0);
    for client in Vec::from_iter(table.sessions(None).map(|it| it.0.clone())) {
        table.apply(StateRecord::Ended(client));
    }
    assert_eq!((table.bytes(), table.owners().count()), (0, 0));
}

/// Also checks that truncated bytes are refused, and that changed bytes are refused or have only that encoding.
fn check<T: Debug + PartialEq>(
    seed: u64,
    values: &[T],
    encode: fn(&T) -> Vec<u8>,
    decode: fn(&[u8]) -> Result<T, DecodeError>,
) {
    let mut rng = Rng::new(seed);
    for value in values {
        let mut bytes = encode(value);
        assert_eq!(&decode(&bytes).unwrap(), value, "seed {seed}");
        let at = rng.index(bytes.len());
        assert!(decode(&bytes[..at]).is_err(), "seed {seed}");
        bytes[at] ^= 1 << rng.below(8);
        assert!(
            decode(&bytes).ok().is_none_or(|it| encode(&it) == bytes),
            "seed {seed}"
        );
    }
}

impl Generator {
    fn records(&mut self) -> [StateRecord; 5] {
        [
            StateRecord::Session(self.client(), self.session()),
            StateRecord::Header(self.client(), self.header()),
            StateRecord::Updated(self.client(), self.update()),
            StateRecord::Ended(self.client()),
            StateRecord::Parts(self.client(), self.list(|it| *it.session())),
        ]
    }

    fn requests(&mut self) -> [Request; 11] {
        let connect = ConnectRequest {
            client: self.client(),
            user: self.maybe(Self::client),
            connection: self.connection(),
            is_clean: self.flag(),
            expiry: self.expiry(),
            will: self.maybe(Self::will),
            evicted: self.maybe(Self::connection),
        };
        let disconnection = Disconnection {
            discards_will: self.flag(),
            expiry: self.maybe(Self::expiry),
        };
        [
            Request::Connect(Box::new(connect)),
            Request::Save {
                client: self.client(),
                connection: self.connection(),
                update: self.update(),
            },
            Request::Disconnect {
                client: self.client(),
                connection: self.connection(),
                update: self.maybe(Self::update),
                disconnection,
            },
            Request::Heartbeat {
                owner: self.connection().owner,
                digest: self.number(),
            },
            Request::Reconcile {
                owner: self.connection().owner,
                below: self.number(),
                open: self.list(Self::number),
            },
            Request::HasShare(self.filter()),
            Request::Export(self.client()),
            Request::Import {
                client: self.client(),
                session: self.session(),
                is_known: self.flag(),
            },
            Request::Backup {
                after: self.maybe(|it| it.client().to_string()),
            },
            Request::Restore {
                client: self.client(),
                session: self.session(),
                topics: vec![topic()],
            },
            Request::Delete {
                client: self.client(),
                connection: self.maybe(Self::connection),
            },
        ]
    }

    fn replies(&mut self) -> [Reply; 14] {
        [
            Reply::Done,
            Reply::Session(self.session()),
            Reply::Occupied(self.connection()),
            Reply::WillPending,
            Reply::OtherUser,
            Reply::Full,
            Reply::Refused(self.list(|it| it.subscription().filter.clone())),
            Reply::Fenced,
            Reply::Verdict(self.flag()),
            Reply::Unknown(self.list(Self::number)),
            Reply::Missing,
            Reply::Lost,
            Reply::Merged(self.connection()),
            Reply::Backup {
                sessions: self.list(|it| (it.client(), *it.session())),
                has_more: self.flag(),
            },
        ]
    }

    fn session(&mut self) -> Box<StoredSession> {
        let subscriptions = self.list(Self::subscription).into_iter();
        Box::new(StoredSession {
            header: self.header(),
            subscriptions: subscriptions.map(|it| (it.filter.clone(), it)).collect(),
            progress: self.progress(),
        })
    }

    fn header(&mut self) -> SessionHeader {
        SessionHeader {
            user: self.maybe(Self::client),
            connection: self.connection(),
            connected_at: self.time(),
            is_resumed: self.flag(),
            lineage: self.number(),
            lacks_predecessor: self.flag(),
            revision: self.number(),
            offline_since: self.maybe(Self::time),
            expiry: self.expiry(),
            will: self.maybe(Self::will),
        }
    }

    fn will(&mut self) -> Arc<Will> {
        let properties = Properties {
            content_type: self.maybe(Self::text),
            response_topic: self.maybe(Self::text),
            correlation_data: self.maybe(|it| it.text().into_bytes()),
            is_utf8: self.flag(),
            user: self.list(|it| (it.text(), it.text())),
        };
        let message = Message {
            name: self.text(),
            payload: self.list(|it| it.number() as u8).into(),
            qos: self.qos(),
            retain: self.flag(),
            expiry_seconds: self.maybe(|it| it.expiry().0),
            properties: properties.boxed(),
        };
        Arc::new(Will {
            message,
            delay_seconds: self.expiry().0,
        })
    }

    fn update(&mut self) -> SessionUpdate {
        let edits = self.list(|it| {
            if it.flag() {
                SubscriptionChange::Subscribe(it.subscription())
            } else {
                SubscriptionChange::Unsubscribe(it.filter())
            }
        });
        SessionUpdate {
            revision: self.number(),
            edits,
            progress: self.progress(),
        }
    }

    fn subscription(&mut self) -> Arc<Subscription> {
        let options = SubscriptionOptions {
            qos: self.qos(),
            no_local: self.flag(),
            retain_as_published: self.flag(),
            id: self.maybe(|it| it.number() as u32),
        };
        let starts = self.list(|it| (topic(), Arc::new(it.cursor())));
        Arc::new(Subscription {
            filter: self.filter(),
            options,
            starts,
        })
    }

    fn progress(&mut self) -> SessionProgress {
        SessionProgress {
            cursors: self.list(|it| (topic(), it.cursor())),
            outgoing: self.list(|it| InFlightPublish {
                id: it.packet(),
                stage: it.stage(),
            }),
            packet_ids: match self.number() as u16 {
                0 => PacketIdState::Unsaved,
                1 | 65_534 => PacketIdState::Inherited,
                2 | 65_535 => PacketIdState::Unknown,
                last => PacketIdState::Known(PacketId::new(last).unwrap()),
            },
            received: self.list(Self::packet),
            intents: self.list(|it| PublishIntent {
                packet: it.packet(),
                message: MessageId(it.number(), it.number()),
                from: Arc::new(it.cursor()),
            }),
            replays: self.list(|it| RetainedReplay {
                filter: it.filter(),
                topic: topic(),
                after: it.maybe(Self::text),
            }),
        }
    }

    fn stage(&mut self) -> PublishStage {
        if self.flag() {
            return PublishStage::Released;
        }
        let position = Position {
            link: link_id(self.0.index(9)),
            partition: PartitionIndex(self.0.below(300) as u32),
            offset: Offset::new(self.number() >> 1).unwrap(),
        };
        let subscription_ids = self.list(|it| it.number() as u32);
        PublishStage::Published(
            position,
            DeliveryOptions {
                qos: self.qos(),
                retain: self.flag(),
                subscription_ids,
            },
        )
    }

    fn connection(&mut self) -> ConnectionId {
        let owner = NodeRun {
            node: NodeId(self.number() as u16),
            boot: self.number(),
        };
        ConnectionId {
            owner,
            number: self.number(),
        }
    }

    fn cursor(&mut self) -> Cursor {
        cursor(self.0.index(9), self.list(|it| (it.number() >> 1) as usize))
    }

    fn filter(&mut self) -> Filter {
        let all = ["#", "a/+/c", "/", "$share/workers/jobs/#"];
        self.0.pick(&all).unwrap().parse().unwrap()
    }

    fn text(&mut self) -> ByteString {
        ["a", "plant 1/temp", "größe"][self.0.index(3)].into()
    }

    fn client(&mut self) -> Arc<str> {
        (*self.text()).into()
    }

    fn qos(&mut self) -> Qos {
        [Qos::AtMostOnce, Qos::AtLeastOnce, Qos::ExactlyOnce][self.0.index(3)]
    }

    fn packet(&mut self) -> PacketId {
        PacketId::new(self.number() as u16).unwrap_or(PacketId::MAX)
    }

    fn expiry(&mut self) -> SessionExpiry {
        SessionExpiry(self.number() as u32)
    }

    fn time(&mut self) -> Timestamp {
        Timestamp::from_millis((self.number() >> 1) as i64).unwrap()
    }

    /// Returns numbers of all lengths.
    const fn number(&mut self) -> u64 {
        self.0.next() >> self.0.below(64)
    }

    const fn flag(&mut self) -> bool {
        self.0.chance(50)
    }

    fn maybe<T>(&mut self, value: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.0.chance(70).then(|| value(self))
    }

    fn list<T>(&mut self, value: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.0.below(3)).map(|_| value(self)).collect()
    }
}
