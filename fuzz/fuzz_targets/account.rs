//! Fuzzes the decoder of a user's credential. Accepted input must re-encode to the same bytes.

#![no_main]

use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use login::{Account, PasswordKeys, ScramCredential, ScramMechanism, TokenEntry};
use model::Timestamp;

begin_with!(|| {
    let import = |keys, mechanism| {
        let credential = ScramCredential::import(mechanism, b"salt", 4096, b"key").unwrap();
        Some(PasswordKeys::with_imported(keys, credential))
    };
    let password = ScramMechanism::ALL.into_iter().fold(None, import);
    let tokens = vec![TokenEntry {
        name: "ci".to_owned(),
        hash: [6; 32],
        created: Timestamp::default(),
        expires: Timestamp::from_millis(7),
    }];
    let full = Account {
        is_admin: true,
        password,
        tokens,
        created: Timestamp::from_millis(5),
    };
    let with_password = [&[1, 1, 1][..], &[2; 16 + 4 + 2 * 32 + 2 * 64], &[0; 4]].concat();
    vec![Account::default().encode(), with_password, full.encode()]
});

fuzz_target!(|input: &[u8]| {
    if let Ok(account) = in_proportion(input, || Account::decode(input)) {
        assert_eq!(account.encode(), input);
    }
});
