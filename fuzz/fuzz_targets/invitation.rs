//! Fuzzes the reader of invitations. What it accepts must survive being written and read again.

#![no_main]

use hark_fuzz::begin_with;
use libfuzzer_sys::fuzz_target;
use user_input::invitation::Invitation;

begin_with!(|| {
    let text = "invitation = 1\nid = 3\nstorage-key = 'k'\n[serve]\nedge = true\npeers = ['a:1', \"\\u007f\"]\n\
        [files]\n'ca.crt' = '''\na\n'''\n";
    vec![text.into()]
});

fuzz_target!(|input: &[u8]| {
    if let Ok(invitation) = Invitation::parse(&String::from_utf8_lossy(input)) {
        assert_eq!(Invitation::parse(&invitation.text()), Ok(invitation));
    }
});
