use seglog::seal::KEY_CHECK_FILE;
use seglog::{Sealer, StoreError};

use crate::engines::{Engine, files_below, key, key_line};
use crate::fixture::{TestStore, assert_err, partition};

pub(super) fn wrong_keys_are_refused_at_open(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    let batch = bench.append(partition(0), "x");
    bench.shut();
    let other = Sealer::from_text(&key_line(2).replacen('2', "1", 1)).unwrap();
    let wrong = if engine.sealed {
        vec![
            (None, "--encryption-key-file"),
            (Some(other), "not the one"),
            (Some(key(7)), "key 1"),
        ]
    } else {
        vec![(Some(key(1)), "without the key")]
    };
    for (sealer, says) in wrong {
        let refused = engine.open_with(bench.path(), sealer);
        assert_err!(refused, StoreError::Key(why) if why.contains(says));
    }
    bench.open();
    assert_eq!(bench.read(partition(0), 0), Ok(vec![batch]));
}

/// A directory that lost its `KEY_CHECK` must not be mistaken for an unencrypted one.
pub(super) fn a_lost_key_check_is_written_again_for_the_right_keys(engine: Engine) {
    if !engine.sealed {
        return;
    }
    let mut bench = TestStore::with_partition(engine);
    let old = bench.append(partition(0), "sealed with key 1");
    bench.shut();
    let ring = |lines: &[String]| Sealer::from_text(&lines.join("\n")).unwrap();
    let rotated = || ring(&[key_line(2), key_line(1)]);
    bench.open_with(rotated());
    let new = bench.append(partition(0), "sealed with key 2");
    bench.shut();
    let file = bench.path().join(KEY_CHECK_FILE);
    std::fs::remove_file(&file).unwrap();
    let other = key_line(3).replacen('3', "2", 1);
    let wrong = [
        (None, "--encryption-key-file"),
        (Some(ring(&[key_line(1)])), "key 2, which was not given"),
        (Some(ring(&[other, key_line(1)])), "give the right key"),
    ];
    for (sealer, says) in wrong {
        let parts = [says, "KEY_CHECK is missing", "from a backup"];
        let refused = engine.open_with(bench.path(), sealer);
        assert_err!(refused, StoreError::Key(why) if parts.iter().all(|it| why.contains(it)));
        assert!(!file.exists());
    }
    bench.open_with(rotated());
    assert_eq!(bench.read(partition(0), 0), Ok(vec![old, new]));
    bench.shut();
    let refused = engine.open_with(bench.path(), Some(ring(&[key_line(1)])));
    // The new key check still requires key 2.
    assert_err!(refused, StoreError::Key(_));
}

pub(super) fn a_key_is_rotated(engine: Engine) {
    if !engine.sealed {
        return;
    }
    let mut bench = TestStore::with_partition(engine);
    let old = bench.append(partition(0), "sealed with key 1");
    bench.shut();
    let rotated = || Sealer::from_text(&[key_line(2), key_line(1)].join("\n")).unwrap();
    bench.open_with(rotated());
    let new = bench.append(partition(0), "sealed with key 2");
    bench.shut();
    assert_err!(engine.open(bench.path()), StoreError::Key(_));
    bench.open_with(rotated());
    assert_eq!(bench.read(partition(0), 0), Ok(vec![old, new]));
}

pub(super) fn only_a_sealed_store_hides_its_records(engine: Engine) {
    let mut bench = TestStore::with_partition(engine);
    bench.append(partition(0), "attack at dawn");
    bench.reopen();
    bench.append(partition(0), "attack at dusk");
    bench.shut();
    for words in ["attack at dawn", "attack at dusk"] {
        let is_visible = files_below(bench.path()).iter().any(|path| {
            let bytes = std::fs::read(path).unwrap();
            bytes.windows(words.len()).any(|it| it == words.as_bytes())
        });
        assert_ne!(is_visible, engine.sealed, "{words}");
    }
}
