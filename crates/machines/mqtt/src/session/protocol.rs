//! The inputs and outputs of a session.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytestring::ByteString;
use model::{Instant, TopicName};
use wire::Cursor;

use crate::{
    Delivery, Filter, Message, MessageId, PacketId, Position, Qos, Refusal, RetainedReplay,
    SessionUpdate, SharedMessage, StartCursors, Subscription, SubscriptionOptions,
};

/// The host's number for a message that it has leased for a shared subscription.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseId(pub u64);

/// A valid packet from the client, in any version of the protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum InboundPacket {
    /// A publish. It has a packet id unless its QoS is 0.
    Publish(Option<PacketId>, Message),
    /// A publish with the DUP flag.
    Resend(PacketId, Message),
    PubAck(PacketId),
    PubRec {
        id: PacketId,
        is_accepted: bool,
    },
    PubRel(PacketId),
    PubComp(PacketId),
    Subscribe(PacketId, Vec<SubscriptionRequest>),
    Unsubscribe(PacketId, Vec<Filter>),
    /// Not a real packet. Reports that this publish exceeds the client's Maximum Packet Size, and so counts as
    /// delivered (section 3.1.2.11.4).
    TooLarge(PacketId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SubscriptionRequest {
    pub filter: Filter,
    pub options: SubscriptionOptions,
    pub retained: RetainHandling,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetainHandling {
    Always,
    IfNew,
    Never,
}

/// A packet for the client.
#[derive(Debug)]
pub enum OutboundPacket {
    Publish(OutboundPublish),
    PubAck(PacketId, Result<(), Refusal>),
    PubRec(PacketId, Result<(), Refusal>),
    PubRel {
        id: PacketId,
        is_known: bool,
    },
    PubComp {
        id: PacketId,
        is_known: bool,
    },
    SubAck(PacketId, Vec<Result<Qos, Refusal>>),
    /// An UNSUBACK, which says for each filter whether the session had that subscription.
    UnsubAck(PacketId, Vec<bool>),
    /// A refusal that no acknowledgement can carry.
    Disconnect(Refusal),
}

#[derive(Debug)]
pub struct OutboundPublish {
    pub delivery: Delivery,
    pub id: Option<PacketId>,
    pub is_duplicate: bool,
}

#[derive(Debug)]
pub enum Input {
    Packet(InboundPacket),
    /// A QoS 0 publish whose storage is deferred until the given time. It is stored earlier if the client sends another
    /// kind of request, or if the connection ends.
    Lingering(Message, Instant),
    /// Answers [`Output::FindEnds`].
    EndsFound(Vec<Arc<Cursor>>),
    /// Answers [`Output::Store`]. After a temporary failure the host ends the connection instead.
    Stored(Vec<Result<(), Refusal>>),
    /// Answers [`Output::Locate`].
    Located(Vec<Result<StartCursors, Refusal>>),
    /// Answers [`Output::Reread`], for at least one message. `None` means that the message no longer exists.
    Reread(Vec<(PacketId, Option<Arc<SharedMessage>>)>),
    /// Answers [`Output::ReadRetained`]. The replay continues after the name `after`, if there is one.
    Retained {
        replay: RetainedReplay,
        entries: Vec<Arc<SharedMessage>>,
        after: Option<ByteString>,
    },
    /// Answers [`Output::Save`].
    Saved,
    /// Answers [`Output::Save`]: the session was saved, but these new subscriptions were refused.
    SavedWithout(Vec<Filter>, Refusal),
    /// Messages for the client, at most [`wanted`](super::Session::wanted) of them. For a persistent session,
    /// `Advanced` must follow before the next poll, so that a save has matching cursors.
    Deliver(Vec<Delivery>),
    DeliverShared(Delivery, LeaseId),
    /// All messages of a topic before this cursor were delivered. `None` means that the topic is no longer read.
    Advanced(TopicName, Option<Cursor>),
    /// Reports whether messages from the session's offline backlog remain to be delivered.
    Behind(bool),
    /// The connection is ending. Received packets are still handled, but no more messages are sent.
    Closing,
    Tick,
}

/// A job for the host. At most three jobs are in flight: one of `FindEnds`, `Store` and `Locate`, one read, and one
/// save.
#[derive(Debug)]
pub enum Output {
    /// Find the end of the topic of each name.
    FindEnds(Vec<ByteString>),
    /// Store these messages, in order.
    Store(Vec<Publication>),
    /// Check these filters, and find the ends of their topics.
    Locate(Vec<Filter>),
    Reread(Vec<(PacketId, Position)>),
    /// Read up to this many retained messages.
    ReadRetained(RetainedReplay, usize),
    Save(SessionUpdate),
    /// Deliver the messages of this subscription. It may replace one with the same filter.
    Attach(Arc<Subscription>),
    Detach(Arc<Subscription>),
    /// Acknowledge this lease in the queue of its shared subscription, because its message counts as delivered.
    Settle(LeaseId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publication {
    pub message: Message,
    pub id: Option<MessageId>,
    /// Set if an earlier connection may already have stored the message. If it did, the message is after this cursor.
    pub search_from: Option<Arc<Cursor>>,
}
