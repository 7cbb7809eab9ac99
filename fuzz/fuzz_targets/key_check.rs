//! Fuzzes the `KEY_CHECK` file and the key file parsers. A forged file or a wrong key must be rejected without
//! modifying the file. A valid file with a few adjacent bytes damaged must still be accepted.

#![no_main]

use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use peer::ClusterKeys;
use seglog::seal::{KEY_CHECK_FILE, check_keys};
use seglog::{Disk, Sealer};
use simdisk::SimDisk;

const ENTRY_BYTES: usize = 64;
const KEYS: &str = "1:00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";
const OTHER_KEYS: &str = "1:ffeeddccbbaa99887766554433221100ffeeddccbbaa99887766554433221100";

begin_with!(|| vec![
    written(OTHER_KEYS),
    KEYS.as_bytes().to_vec(),
    KEYS.replace("1:", "# mine\n").into_bytes()
]);

fuzz_target!(|input: &[u8]| {
    if let Ok(text) = in_proportion(input, || files::text::decoded(input)) {
        let _ = ClusterKeys::from_text(&text);
        if let Ok(ring) = Sealer::from_text(&text) {
            assert!(ring.key_ids().any(|id| id == ring.current()));
        }
    }
    // A matching file cannot be forged without the key. An empty one counts as missing, and is written again.
    for bytes in [input.to_vec(), with_checksums(input)] {
        assert!(bytes.is_empty() || !opens(&bytes, KEYS));
    }
    let written = written(KEYS);
    assert!(opens(&written, KEYS) && !opens(&written, OTHER_KEYS));
    if let Some((place, changes)) = input.split_first() {
        let mut damaged = written;
        let place = usize::from(*place) % damaged.len();
        // Damage at most four bytes, which CRC-32 always detects, within one of the two copies.
        let changes = changes
            .iter()
            .take(4.min(ENTRY_BYTES - place % ENTRY_BYTES));
        for (byte, change) in damaged.iter_mut().skip(place).zip(changes) {
            *byte ^= change;
        }
        assert!(opens(&damaged, KEYS), "one of the two copies is whole");
    }
});

/// Returns whether `file` accepts `keys`, and asserts that the check does not modify the file.
fn opens(file: &[u8], keys: &str) -> bool {
    let disk = SimDisk::new(1);
    let made = disk.create(KEY_CHECK_FILE).unwrap();
    made.write_at(&[file], 0).unwrap();
    let is_taken = check_keys(&disk, Some(&Sealer::from_text(keys).unwrap())).is_ok();
    assert!(check_keys(&disk, None).is_err());
    assert_eq!(disk.contents(KEY_CHECK_FILE).as_deref(), Some(file));
    is_taken
}

fn written(keys: &str) -> Vec<u8> {
    let disk = SimDisk::new(1);
    check_keys(&disk, Some(&Sealer::from_text(keys).unwrap())).unwrap();
    disk.contents(KEY_CHECK_FILE).unwrap()
}

/// Splits `contents` into entries with a valid magic and checksum, and repeats the result twice.
fn with_checksums(contents: &[u8]) -> Vec<u8> {
    let entry = |content: &[u8]| {
        let content = [b"HKEY", content].concat();
        [&content[..], &crc32c::crc32c(&content).to_be_bytes()].concat()
    };
    let entries = contents.chunks_exact(ENTRY_BYTES - 8).flat_map(entry);
    entries.collect::<Vec<u8>>().repeat(2)
}
