//! Any bytes as the file `KEY_CHECK`, as they are and with right checksums; and the file as it is written, with a few
//! neighbouring bytes changed. It is never taken for one of other keys, and a refusal changes nothing. Any bytes as a
//! text with keys.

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
    // Without the key nobody can make a file that fits it.
    for bytes in [input.to_vec(), with_checksums(input)] {
        assert!(!opens(&bytes, KEYS));
    }
    let written = written(KEYS);
    assert!(opens(&written, KEYS) && !opens(&written, OTHER_KEYS));
    if let Some((place, changes)) = input.split_first() {
        let mut damaged = written;
        let place = usize::from(*place) % damaged.len();
        // As many as a checksum of 32 bits notices for certain, all of one copy.
        let changes = changes
            .iter()
            .take(4.min(ENTRY_BYTES - place % ENTRY_BYTES));
        for (byte, change) in damaged.iter_mut().skip(place).zip(changes) {
            *byte ^= change;
        }
        assert!(opens(&damaged, KEYS), "one of the two copies is whole");
    }
});

/// Whether a directory with this file takes these keys. The file stays as it is.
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

/// As many entries as there are contents, all of them twice.
fn with_checksums(contents: &[u8]) -> Vec<u8> {
    let entry = |content: &[u8]| {
        let content = [b"HKEY", content].concat();
        [&content[..], &crc32c::crc32c(&content).to_be_bytes()].concat()
    };
    let entries = contents.chunks_exact(ENTRY_BYTES - 8).flat_map(entry);
    entries.collect::<Vec<u8>>().repeat(2)
}
