//! Invalid batches, and the errors that Kafka has for them.

use broker::{NewTopic, TopicKind, TopicSettings};
use kafka_protocol::ResponseError::*;

use super::*;
use crate::admin::{SET, alter};

const ATTRIBUTES: usize = 21;
const BASE_TIMESTAMP: usize = 27;
const MAX_TIMESTAMP: usize = 35;

/// Overwrites bytes of a batch, and repairs its checksum.
pub(super) fn changed(batch: &[u8], at: usize, bytes: &[u8]) -> Bytes {
    let mut batch = batch.to_vec();
    batch.splice(at..at + bytes.len(), bytes.iter().copied());
    let crc = crc32c::crc32c(batch.get(ATTRIBUTES..).unwrap());
    batch.splice(17..ATTRIBUTES, crc.to_be_bytes());
    batch.into()
}

#[tokio::test(start_paused = true)]
async fn invalid_batches_are_refused() {
    let (server, mut connection) = start(1).await;
    let good = batch(&["a", "b"]);
    let with = |at, bytes: &[u8]| changed(&good, at, bytes);
    let mut damaged = good.to_vec();
    damaged.splice(17..21, [0; 4]);
    let cases = [
        ("no batch", Bytes::new(), InvalidRecord),
        ("half a header", good.slice(..30), InvalidRecord),
        ("cut off", good.slice(..good.len() - 1), InvalidRecord),
        ("two batches", good.repeat(2).into(), InvalidRecord),
        ("checksum", damaged.into(), CorruptMessage),
        ("length", with(8, &[255; 4]), CorruptMessage),
        ("old format", with(16, &[1]), InvalidRecord),
        ("base offset", with(7, &[5]), InvalidRecord),
        ("control", with(ATTRIBUTES, &[0, 0x30]), InvalidRecord),
        (
            "transactional without a producer",
            with(ATTRIBUTES, &[0, 0x10]),
            InvalidRecord,
        ),
        ("not gzip", with(ATTRIBUTES, &[0, 1]), InvalidRecord),
        ("count", with(57, &[0, 0, 0, 3]), InvalidRecord),
        ("record length", with(61, &[100]), InvalidRecord),
        ("no sequence", with(43, &[0; 10]), InvalidRecord),
        ("timestamp", with(BASE_TIMESTAMP, &[200]), InvalidTimestamp),
    ];
    for (name, batch, error) in cases {
        assert_eq!(produce(&mut connection, batch).await, Err(error), "{name}");
    }
    assert_eq!(stored(&server).await, []);
    let zstd = compressed(&"x".repeat(500), Compression::Zstd);
    let zstd = request("news", [(0, zstd)]);
    for (version, outcome) in [(6, Err(UnsupportedCompressionType)), (7, Ok(0))] {
        assert_eq!(outcomes(connection.call(version, &zstd).await), [outcome]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_topic_limits_the_size_and_may_need_keys() {
    let server = Server::start().await;
    let topic = NewTopic {
        kind: TopicKind::Compacted,
        settings: TopicSettings {
            max_message_bytes: Some(2048),
            ..TopicSettings::default()
        },
        ..NewTopic::named("news".parse().unwrap())
    };
    server.broker.create_topic(topic).await.unwrap();
    let mut connection = server.connect();
    let large = batch(&[&"x".repeat(2048)]);
    assert_eq!(produce(&mut connection, large).await, Err(MessageTooLarge));
    let keyed = |keys: &[Option<&'static str>]| {
        let mut builder = builder(&[]);
        for key in keys {
            let record = Record {
                key: key.map(Bytes::from),
                ..Record::default()
            };
            builder.push(&record).unwrap();
        }
        builder.build().unwrap().bytes().clone()
    };
    let mixed = request("news", [(0, keyed(&[None, Some("k"), None]))]);
    for (version, expected) in [(7, vec![]), (8, vec![0, 2]), (VERSION, vec![0, 2])] {
        let row = rows(connection.call(version, &mixed).await).remove(0);
        assert_eq!(row.error_code, InvalidRecord.code());
        let indexes = Vec::from_iter(row.record_errors.iter().map(|it| it.batch_index));
        assert_eq!(indexes, expected);
    }
    assert_eq!(produce(&mut connection, keyed(&[Some("")])).await, Ok(0));
}

/// Older releases of Sarama send −1 as the largest timestamp.
#[tokio::test(start_paused = true)]
async fn the_largest_timestamp_is_computed_from_the_records() {
    let (server, mut connection) = start(1).await;
    let time = |millis| Timestamp::from_millis(millis).unwrap();
    let mut expected = Vec::new();
    for (base, stated, codec) in [
        (1000, -1_i64, Compression::None),
        (2000, -1, Compression::Gzip),
        (3000, 5, Compression::None),
    ] {
        let mut builder = builder(&[]);
        for millis in [base, base + 20, base + 10] {
            let record = Record {
                value: Some(vec![0; 200].into()),
                timestamp: Some(time(millis)),
                ..Record::default()
            };
            builder.push(&record).unwrap();
            expected.push(record.timestamp);
        }
        let batch = compress::build(builder, codec).unwrap();
        let batch = changed(batch.bytes(), MAX_TIMESTAMP, &stated.to_be_bytes());
        let offset = produce(&mut connection, batch).await.unwrap();
        let poll = poll(ReadStart::Time(time(base + 15)));
        let found = server.broker.poll(poll).await.unwrap().records.remove(0);
        assert_eq!(found.offset.to_wire(), offset + 1);
    }
    let timeless = changed(&batch(&["a"]), BASE_TIMESTAMP, &[255; 16]);
    let timeless = request("news", [(0, timeless)]);
    let row = rows(connection.call(VERSION, &timeless).await).remove(0);
    expected.push(Some(time(row.log_append_time_ms)));
    let stored = stored(&server).await.into_iter();
    assert_eq!(
        Vec::from_iter(stored.map(|it| it.record.timestamp)),
        expected
    );
}

#[tokio::test(start_paused = true)]
async fn lz4_with_linked_blocks_is_refused() {
    const FLAGS: usize = 61 + 4;
    let (_server, mut connection) = start(1).await;
    let independent = compressed(&"a".repeat(999), Compression::Lz4);
    let linked = changed(&independent, FLAGS, &[independent[FLAGS] & !(1 << 5)]);
    let response = connection
        .call(VERSION, &request("news", [(0, linked)]))
        .await;
    let message = rows(response).remove(0).error_message.unwrap();
    assert!(message.contains("independent blocks"), "{message}");
    assert_eq!(produce(&mut connection, independent).await, Ok(0));
}

#[tokio::test(start_paused = true)]
async fn a_topic_bounds_or_replaces_timestamps() {
    let (server, mut connection) = start(1).await;
    // The test's batches are from 1970.
    let bound = ("message.timestamp.before.max.ms", SET, "3600000");
    assert_eq!(alter(&mut connection, "news", &[bound]).await, None);
    assert_eq!(
        produce(&mut connection, batch(&["a"])).await,
        Err(InvalidTimestamp)
    );

    let append_time = ("message.timestamp.type", SET, "LogAppendTime");
    assert_eq!(alter(&mut connection, "news", &[append_time]).await, None);
    let before = server.broker.now().as_millis();
    let response = connection
        .call(VERSION, &request("news", [(0, batch(&["a", "b"]))]))
        .await;
    let acknowledged = rows(response).remove(0).log_append_time_ms;
    assert!(acknowledged >= before, "{acknowledged}");
    let times = stored(&server)
        .await
        .into_iter()
        .map(|it| it.record.timestamp.map(Timestamp::as_millis));
    assert_eq!(Vec::from_iter(times), [Some(acknowledged); 2]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_lands_in_another_partition_has_no_valid_offset() {
    let (server, mut connection) = start(2).await;
    server
        .broker
        .repartition(&"news".parse().unwrap(), 1)
        .await
        .unwrap();
    let request = request("news", [(1, batch(&["a", "b", "c"]))]);
    let row = rows(connection.call(VERSION, &request).await).remove(0);
    // Most clients add each record's position in the batch.
    assert_eq!((row.error_code, row.base_offset), (0, -3));
    assert_eq!(values(&server).await, ["a", "b", "c"]);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_stamps_removes_a_claimed_publisher() {
    let server = Server::start().await;
    let topic = NewTopic {
        stamps_publisher: true,
        ..NewTopic::named("news".parse().unwrap())
    };
    server.broker.create_topic(topic).await.unwrap();
    let mut record = Record::default();
    record.headers.push(model::Header {
        name: "hark-publisher".into(),
        value: Some("root".into()),
    });
    let mut forged = builder(&[]);
    forged.push(&record).unwrap();
    let forged = forged.build().unwrap().bytes().clone();
    assert_eq!(produce(&mut server.connect(), forged).await, Ok(0));
    assert_eq!(stored(&server).await.pop().unwrap().record.headers, []);
}
