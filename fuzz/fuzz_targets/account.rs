//! Fuzzes the decoder of a user's credential. Accepted input must re-encode to the same bytes.

#![no_main]

use hark_fuzz::{begin_with, in_proportion};
use libfuzzer_sys::fuzz_target;
use login::{Account, PasswordKeys, ScramKeys, TokenEntry};
use model::Timestamp;

begin_with!(|| {
    let password = Some(PasswordKeys {
        salt: [1; 16],
        iterations: 4096,
        sha256: ScramKeys {
            stored: [2; 32],
            server: [3; 32],
        },
        sha512: ScramKeys {
            stored: [4; 64],
            server: [5; 64],
        },
    });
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
    };
    vec![Account::default().encode(), full.encode()]
});

fuzz_target!(|input: &[u8]| {
    if let Ok(account) = in_proportion(input, || Account::decode(input)) {
        assert_eq!(account.encode(), input);
    }
});
