//! Fuzzes key parsing and sealed messages, whole or with one part replaced. Only an unmodified sealed message may open.

#![no_main]

use std::sync::LazyLock;

use envelope::{Keys, Opener, Recipients, SecretKey};
use libfuzzer_sys::fuzz_target;

static SEALED: LazyLock<(SecretKey, Vec<u8>)> = LazyLock::new(|| {
    let key = SecretKey::generate();
    let recipients = Recipients::new(vec![key.public()]).unwrap();
    (key, recipients.batch_key().unwrap().seal(None, b"message"))
});

fuzz_target!(|input: &[u8]| {
    if let Ok(Ok(keys)) = str::from_utf8(input).map(str::parse::<Keys>) {
        for key in keys.public {
            assert_eq!(key.to_string().parse::<Keys>().unwrap().public, [key]);
        }
    }
    let (key, sealed) = &*SEALED;
    let Some((&kept, rest)) = input.split_first() else {
        return;
    };
    let changed = [&sealed[..sealed.len().min(kept.into())], rest].concat();
    let opened = Opener::new([key.clone()]).open(None, &changed);
    assert_eq!(opened.is_ok(), changed == *sealed);
});
