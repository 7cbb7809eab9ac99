use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use serde_json::Value;

use super::*;

fn recipients(keys: &[SecretKey]) -> Recipients {
    Recipients::new(keys.iter().map(SecretKey::public).collect()).unwrap()
}

fn keys(count: usize) -> Vec<SecretKey> {
    (0..count).map(|_| SecretKey::generate()).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn every_recipient_can_open_every_message_independently(
        count in 1..=RECIPIENTS_MAX,
        records in vec((option::of(vec(any::<u8>(), 0..20)), vec(any::<u8>(), 0..300)), 1..4),
    ) {
        let keys = keys(count);
        let recipients = recipients(&keys);
        let mut batch = recipients.batch_key().unwrap();
        for (key, message) in &records {
            let sealed = batch.seal(key.as_deref(), message);
            prop_assert_eq!(sealed.len(), message.len() + recipients.overhead());
            for secret in &keys {
                let opened = Opener::new([secret.clone()]).open(key.as_deref(), &sealed);
                prop_assert_eq!(opened.as_ref(), Ok(message));
            }
        }
    }
}

#[test]
fn tampering_truncation_and_a_wrong_record_key_are_detected() {
    let keys = keys(2);
    let mut batch = recipients(&keys).batch_key().unwrap();
    let sealed = batch.seal(Some(b""), b"message");
    let mut opener = Opener::new(keys);
    assert_eq!(opener.open(Some(b""), &sealed).unwrap(), b"message");
    for at in 0..sealed.len() {
        let mut changed = sealed.clone();
        changed[at] ^= 1;
        assert!(opener.open(Some(b""), &changed).is_err(), "byte {at}");
        assert!(opener.open(Some(b""), &sealed[..at]).is_err(), "{at} bytes");
    }
    for key in [None, Some(&b"k"[..])] {
        assert_eq!(opener.open(key, &sealed), Err(OpenError::Changed));
    }
}

#[test]
fn equal_messages_never_have_the_same_ciphertext() {
    let recipients = recipients(&keys(1));
    let mut encrypted = sorted::SortedSet::new();
    for _ in 0..3 {
        let mut batch = recipients.batch_key().unwrap();
        for _ in 0..3 {
            let sealed = batch.seal(None, &[0; 32]);
            assert!(encrypted.insert(sealed[recipients.overhead() - TAG_BYTES..][..32].to_vec()));
        }
    }
}

#[test]
fn an_open_error_names_its_cause() {
    let theirs = keys(1);
    let sealed = recipients(&theirs).batch_key().unwrap().seal(None, b"m");
    let cases = [
        (
            &sealed[..],
            OpenError::OtherKeys(vec![theirs[0].public().id()]),
        ),
        (b"plain", OpenError::NotSealed),
        (b"\x89HS\x02", OpenError::Version(2)),
        (
            b"\x89HS\x01\x00 and so on, for as long as a tag",
            OpenError::Changed,
        ),
    ];
    for (bytes, expected) in cases {
        assert_eq!(Opener::new(keys(1)).open(None, bytes), Err(expected));
    }
}

#[test]
fn invalid_recipient_counts_and_weak_keys_are_rejected() {
    let public = |count| keys(count).iter().map(SecretKey::public).collect();
    for count in [0, RECIPIENTS_MAX + 1] {
        let refusal = Recipients::new(public(count));
        assert_eq!(refusal, Err(RecipientsError::Count(count)));
    }
    let zero = format!("hark-public-{}66687aad", "0".repeat(64));
    let zero = zero.parse::<Keys>().unwrap().public;
    let id = zero[0].id();
    assert_eq!(Recipients::new(zero), Err(RecipientsError::Weak(id)));
}

#[test]
fn key_files_tolerate_formatting_and_detect_typos() {
    let secret = SecretKey::generate();
    let exposed = secret.exposed();
    let public = secret.public().to_string();
    let text = format!("# ours\r\n\r\n  {} \r\n{}", *exposed, public.to_uppercase());
    let read: Keys = text.parse().unwrap();
    assert_eq!(read.public, [secret.public()]);
    assert_eq!(read.secret[0].public(), secret.public());
    assert!(!format!("{read:?}").contains(&exposed[20..40]));
    for at in "hark-public-".len()..public.len() {
        let mut wrong = public.clone();
        let other = if &public[at..=at] == "0" { "1" } else { "0" };
        wrong.replace_range(at..=at, other);
        for text in [&wrong, &public[..at]] {
            assert_eq!(text.parse::<Keys>().unwrap_err(), KeyError::Damaged(1));
        }
    }
    assert_eq!(
        "# a\n1:ab".parse::<Keys>().unwrap_err(),
        KeyError::Foreign(2)
    );
    assert_eq!("# a\n".parse::<Keys>().unwrap_err(), KeyError::Empty);
}

/// The vectors come from an independent implementation.
#[test]
fn the_documented_test_vectors_match_the_implementation() {
    let vectors = include_str!("../../../../docs/sealed-vectors.json");
    let vectors: Value = serde_json::from_str(vectors).unwrap();
    let bytes = |hex: &Value| -> Option<Vec<u8>> {
        let pairs = hex.as_str()?.as_bytes().chunks(2);
        let byte = |pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap();
        Some(pairs.map(byte).collect())
    };
    let mut secrets = Vec::new();
    for pair in vectors["keys"].as_array().unwrap() {
        let keys: Keys = pair["secret"].as_str().unwrap().parse().unwrap();
        assert_eq!(keys.secret[0].public().to_string(), pair["public"]);
        assert_eq!(keys.secret[0].public().id().to_string(), pair["id"]);
        secrets.extend(keys.secret);
    }
    let cases = vectors["messages"].as_array().unwrap();
    assert!(cases.len() >= 6);
    for case in cases {
        for index in case["open_with"].as_array().unwrap() {
            let secret = secrets[index.as_u64().unwrap() as usize].clone();
            let key = bytes(&case["record_key"]);
            let sealed = bytes(&case["envelope"]);
            let opened = Opener::new([secret]).open(key.as_deref(), &sealed.unwrap());
            assert_eq!(opened.ok(), bytes(&case["message"]), "{}", case["name"]);
        }
    }
}
