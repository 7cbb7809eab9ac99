//! The topic settings of Kafka 4, those that it has dropped since version 3, and Hark's own.

use broker::{CLEANUP_POLICY, COMPACTION_LAG, TOMBSTONE_RETENTION};
use model::limits::{BATCH_BYTES_MAX, MESSAGE_BYTES_LIMIT_MIN, REPLICAS_MAX};

use super::Kind::{self, Boolean, Int, ListOf, Long, OneOf, Ratio, Replicas, Text};

pub(super) const MODE: &str = "hark.mode";
pub(super) const MAX_COMPACTION_LAG: &str = "max.compaction.lag.ms";
pub(super) const MAX_MESSAGE_BYTES: &str = "max.message.bytes";
pub(super) const MIN_ISR: &str = "min.insync.replicas";
pub(super) const RETENTION_BYTES: &str = "retention.bytes";
pub(super) const RETENTION_MS: &str = "retention.ms";
pub(super) const SEGMENT_BYTES: &str = "segment.bytes";

const NEVER: &str = "9223372036854775807";
const WEEK_MS: &str = "604800000";
const CODECS: &[&str] = &["uncompressed", "zstd", "lz4", "snappy", "gzip", "producer"];

#[derive(Debug)]
pub(super) struct Setting {
    pub(super) name: &'static str,
    pub(super) kind: Kind,
    /// The built-in default. Empty where it depends on the node or the topic, `None` if the setting is listed only
    /// once it is set.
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
    stored("file.delete.delay.ms", Long(0), "60000"),
    stored("flush.messages", Long(1), NEVER).does(ALWAYS_SYNCED),
    stored("flush.ms", Long(0), NEVER).does(ALWAYS_SYNCED),
    stored("follower.replication.throttled.replicas", Replicas, ""),
    stored(MODE, OneOf(&["leader", "gossip"]), "leader")
        .does("With 'leader', each partition has one leader. With 'gossip', every node accepts records into its own log."),
    stored("index.interval.bytes", Int(0, i32::MAX), "4096"),
    stored("leader.replication.throttled.replicas", Replicas, ""),
    stored("local.retention.bytes", Long(-2), "-2"),
    stored("local.retention.ms", Long(-2), "-2"),
    stored(MAX_COMPACTION_LAG, Long(1), NEVER),
    stored(MAX_MESSAGE_BYTES, Int(int(MESSAGE_BYTES_LIMIT_MIN), int(BATCH_BYTES_MAX)), "").inherits("message.max.bytes")
        .does("The size of the largest record batch."),
    dropped("message.downconversion.enable", Boolean),
    dropped("message.format.version", Text),
    stored("message.timestamp.after.max.ms", Long(0), NEVER),
    stored("message.timestamp.before.max.ms", Long(0), NEVER),
    dropped("message.timestamp.difference.max.ms", Long(0)),
    stored("message.timestamp.type", OneOf(&["CreateTime"]), "CreateTime").inherits("log.message.timestamp.type")
        .does("Records keep the producer's timestamp. LogAppendTime is not supported."),
    stored("min.cleanable.dirty.ratio", Ratio, "0.5"),
    stored(COMPACTION_LAG, Long(0), "0").inherits("log.cleaner.min.compaction.lag.ms")
        .does("The minimum time for which compaction leaves a record alone."),
    stored(MIN_ISR, Int(1, int(REPLICAS_MAX)), "").inherits(MIN_ISR)
        .does("The number of in-sync replicas that acks=all needs. By default half of the replicas, rounded up."),
    stored("preallocate", Boolean, "false"),
    stored("remote.log.copy.disable", Boolean, "false"),
    stored("remote.log.delete.on.disable", Boolean, "false"),
    stored(REMOTE_STORAGE, Boolean, "false").does("Tiered storage is not supported."),
    stored(RETENTION_BYTES, Long(i64::MIN), "").inherits("log.retention.bytes")
        .does("The size above which a partition's oldest records are deleted, or -1 for no limit."),
    stored(RETENTION_MS, Long(-1), "").inherits("log.retention.ms")
        .does("The time after its arrival at which a record may be deleted, or -1 for no limit."),
    stored(SEGMENT_BYTES, Int(14, i32::MAX), "").inherits("log.segment.bytes")
        .does("The size of a log segment. Hark uses at least 64 KiB and at most 1 GiB."),
    stored("segment.index.bytes", Int(4, i32::MAX), "10485760"),
    stored("segment.jitter.ms", Long(0), "0"),
    stored("segment.ms", Long(1), WEEK_MS),
    stored("unclean.leader.election.enable", Boolean, "false").inherits("unclean.leader.election.enable")
        .does("Stored, but only an in-sync replica ever becomes the leader."),
];

const REMOTE_STORAGE: &str = "remote.storage.enable";
const ALWAYS_SYNCED: &str = "Stored, but every record is synced to disk before it is acknowledged.";

pub(super) fn find(name: &str) -> Option<&'static Setting> {
    SETTINGS.iter().find(|setting| setting.name == name)
}

impl Setting {
    /// Returns a value in its canonical form, or explains why it is not allowed.
    pub(super) fn parse(&self, text: &str) -> Result<String, String> {
        let name = self.name;
        match self.kind.normalize(text) {
            Some(value) if name == REMOTE_STORAGE && value == "true" => {
                Err(format!("{name} must be false: Hark has no tiered storage"))
            }
            Some(value) => Ok(value),
            None => Err(format!("{name} must be {}", self.kind.expectation())),
        }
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

const fn stored(name: &'static str, kind: Kind, default: &'static str) -> Setting {
    Setting {
        default: Some(default),
        ..dropped(name, kind)
    }
}

const fn dropped(name: &'static str, kind: Kind) -> Setting {
    Setting {
        name,
        kind,
        default: None,
        synonym: None,
        documentation: "Stored, but without effect in Hark.",
    }
}

/// Converts one of Hark's limits, which are far below `i32::MAX`.
const fn int(limit: usize) -> i32 {
    (limit as u32).cast_signed()
}
