//! The known topic settings: those of Kafka 4, those that Kafka has dropped since version 3, and Hark's own.

use broker::{
    CLEANUP_POLICY, COMPACTION_DEADLINE, COMPACTION_LAG, DIRTY_RATIO, REQUESTED_MIN_ISR,
    SEGMENT_AGE, TIMESTAMP_AFTER_MAX, TIMESTAMP_BEFORE_MAX, TIMESTAMP_DIFFERENCE_MAX,
    TIMESTAMP_TYPE, TOMBSTONE_RETENTION,
};

use super::ValueType::{self, Boolean, Int, ListOf, Long, OneOf, Ratio, Replicas, Text};

pub(super) const MODE: &str = "hark.mode";
pub(super) const POLICY: &str = "hark.retention.policy";
pub(super) const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
pub(super) const MIN_ISR: &str = REQUESTED_MIN_ISR;
pub(super) const RETENTION_BYTES: &str = "retention.bytes";
pub(super) const RETENTION_MS: &str = "retention.ms";
pub(super) const SEGMENT_BYTES: &str = "segment.bytes";

const NEVER: &str = "9223372036854775807";
const WEEK_MS: &str = "604800000";
const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

#[derive(Debug)]
pub(super) struct Setting {
    pub(super) name: &'static str,
    pub(super) kind: ValueType,
    /// The built-in default, or `None` for a setting that is listed only after it has been set. If the default depends
    /// on the node or the topic, the text is empty and `topic::default_of` computes it.
    pub(super) default: Option<&'static str>,
    /// The broker setting that holds the default in Kafka.
    pub(super) synonym: Option<&'static str>,
    pub(super) documentation: &'static str,
}

/// Sorted by name.
#[rustfmt::skip]
pub(super) const SETTINGS: &[Setting] = &[
    stored(CLEANUP_POLICY, ListOf(&["compact", "delete"]), "delete").inherits("log.cleanup.policy")
        .does("With 'delete', retention applies. With 'compact', only the newest record of each key is kept."),
    stored("compression.gzip.level", Int(-1, 9), "-1"),
    stored("compression.lz4.level", Int(1, 17), "9"),
    stored("compression.type", OneOf(CODECS), "producer").inherits("compression.type")
        .does("Stored, but batches always keep the compression that the producer chose."),
    stored("compression.zstd.level", Int(-131_072, 22), "3"),
    stored(TOMBSTONE_RETENTION, Long(0), WEEK_MS).inherits("log.cleaner.delete.retention.ms")
        .does("The minimum time for which compaction keeps a tombstone. Hark keeps it for at least a week."),
    stored("errors.deadletterqueue.group.enable", Boolean, "false"),
    stored("file.delete.delay.ms", Long(0), "60000").inherits("log.segment.delete.delay.ms"),
    stored("flush.messages", Long(1), NEVER).inherits("log.flush.interval.messages").does(ALWAYS_SYNCED),
    stored("flush.ms", Long(0), NEVER).inherits("log.flush.interval.ms").does(ALWAYS_SYNCED),
    stored("follower.replication.throttled.replicas", Replicas, ""),
    stored(MODE, OneOf(&["leader", "gossip"]), "leader")
        .does("With 'leader', each partition has one leader. With 'gossip', every node accepts records into its own log."),
    stored(POLICY, OneOf(&["limits", "consumed"]), "limits")
        .does("With 'consumed', records are deleted once all groups and queues have finished them, and no earlier."),
    stored("index.interval.bytes", Int(0, i32::MAX), "4096").inherits("log.index.interval.bytes"),
    stored("leader.replication.throttled.replicas", Replicas, ""),
    stored("local.retention.bytes", Long(-2), "-2"),
    stored("local.retention.ms", Long(-2), "-2"),
    stored(COMPACTION_DEADLINE, Long(1), NEVER).inherits("log.cleaner.max.compaction.lag.ms")
        .does("The time after its arrival at which a record is compacted, however little else is new."),
    stored("max.decompressed.message.bytes", Int(1, i32::MAX), "2147483639")
        .does("Stored, but a batch may always expand to 64 MiB."),
    stored(MAX_MESSAGE_BYTES, Int(0, i32::MAX), "").inherits("message.max.bytes")
        .does("The size of the largest record batch. Hark uses at least 128 bytes and at most 16 MiB."),
    dropped("message.downconversion.enable", Boolean),
    dropped("message.format.version", Text),
    stored(TIMESTAMP_AFTER_MAX, Long(0), NEVER).inherits("log.message.timestamp.after.max.ms")
        .does("The time by which a record's timestamp may be ahead of the node's clock."),
    stored(TIMESTAMP_BEFORE_MAX, Long(0), NEVER).inherits("log.message.timestamp.before.max.ms")
        .does("The time by which a record's timestamp may be behind the node's clock."),
    dropped(TIMESTAMP_DIFFERENCE_MAX, Long(0)).does("The default of the two other bounds on timestamps."),
    stored(TIMESTAMP_TYPE, OneOf(&["CreateTime", "LogAppendTime"]), "CreateTime").inherits("log.message.timestamp.type")
        .does("With 'CreateTime', records keep the producer's timestamp. With 'LogAppendTime', they get the time of their append."),
    stored(DIRTY_RATIO, Ratio, "0.33").inherits("log.cleaner.min.cleanable.ratio")
        .does("The share of a partition that must be new before it is compacted."),
    stored(COMPACTION_LAG, Long(0), "0").inherits("log.cleaner.min.compaction.lag.ms")
        .does("The minimum time for which compaction leaves a record alone."),
    stored(MIN_ISR, Int(1, i32::MAX), "").inherits(MIN_ISR)
        .does("The number of in-sync replicas that acks=all needs. By default half of the replicas, rounded up, and at most all."),
    stored("preallocate", Boolean, "false").inherits("log.preallocate"),
    stored("remote.copy.lag.bytes", Long(-1), "-1"),
    stored("remote.copy.lag.ms", Long(-1), "0"),
    stored("remote.log.copy.disable", Boolean, "false"),
    stored("remote.log.delete.on.disable", Boolean, "false"),
    stored("remote.storage.enable", Boolean, "false").does("Stored, but all records stay on the nodes' disks."),
    stored(RETENTION_BYTES, Long(i64::MIN), "").inherits("log.retention.bytes")
        .does("The size above which a partition's oldest records are deleted, or -1 for no limit."),
    stored(RETENTION_MS, Long(-1), "").inherits("log.retention.ms")
        .does("The time after its arrival at which a record may be deleted, or -1 for no limit."),
    stored(SEGMENT_BYTES, Int(14, i32::MAX), "").inherits("log.segment.bytes")
        .does("The size of a log segment. Hark uses at least 64 KiB and at most 1 GiB."),
    stored("segment.index.bytes", Int(4, i32::MAX), "10485760").inherits("log.index.size.max.bytes"),
    stored("segment.jitter.ms", Long(0), "0").inherits("log.roll.jitter.ms"),
    stored(SEGMENT_AGE, Long(1), WEEK_MS).inherits("log.roll.ms")
        .does("The age at which a segment is closed, so that compaction and retention reach its records."),
    stored("unclean.leader.election.enable", Boolean, "false").inherits("unclean.leader.election.enable")
        .does("Stored, but only an in-sync replica ever becomes the leader."),
];

const ALWAYS_SYNCED: &str = "Stored, but every record is synced to disk before it is acknowledged.";

pub(super) fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

impl Setting {
    /// Returns a value in its canonical form, or explains why it is not allowed.
    pub(super) fn parse(&self, text: &str) -> Result<String, String> {
        let invalid = || format!("{} must be {}", self.name, self.kind.expectation());
        self.kind.normalize(text).ok_or_else(invalid)
    }

    const fn inherits(mut self, synonym: &'static str) -> Self {
        self.synonym = Some(synonym);
        self
    }

    const fn does(mut self, documentation: &'static str) -> Self {
        self.documentation = documentation;
        self
    }
}

const fn stored(name: &'static str, kind: ValueType, default: &'static str) -> Setting {
    Setting {
        default: Some(default),
        ..dropped(name, kind)
    }
}

const fn dropped(name: &'static str, kind: ValueType) -> Setting {
    Setting {
        name,
        kind,
        default: None,
        synonym: None,
        documentation: "Stored, but without effect in Hark.",
    }
}
