//! Fuzzes key files, discovery documents and tokens. The first two lines are also signed, as header and claims, so that
//! the checks after the signature run.

#![no_main]

use catalog::{Issuer, KeySource};
use hark_fuzz::begin_with;
use jwt::Jwt;
use jwt::testing::{IDENTIFIER, TestKey, key_set, settings};
use libfuzzer_sys::fuzz_target;
use login::Subject;
use model::Timestamp;

begin_with!(|| {
    let claims = format!(
        r#"{{"iss":"{IDENTIFIER}","aud":["hark"],"sub":"ann","exp":9,"nbf":1,"roles":["a"]}}"#
    );
    let inputs = [
        key_set(&[TestKey(1)]),
        r#"{"kty":"EC","crv":"P-256","x":"AQ","y":"Ag","alg":"ES256"}"#.to_owned(),
        format!(
            "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA{}=\n-----END PUBLIC KEY-----\n",
            "A".repeat(43)
        ),
        format!(r#"{{"issuer":"{IDENTIFIER}","jwks_uri":"https://a"}}"#),
        format!("{{\"alg\":\"EdDSA\",\"kid\":\"1\"}}\n{claims}"),
    ];
    inputs.map(String::into_bytes).into()
});

fuzz_target!(|input: &[u8]| {
    let _ = jwt::keys_url(IDENTIFIER, input);
    let own = || jwt::parse_keys(key_set(&[TestKey(1)]).as_bytes());
    let issuer = Issuer {
        name: "corp".to_owned(),
        settings: settings(KeySource::Fixed),
        keys: jwt::parse_keys(input).or_else(|_| own()).unwrap(),
    };
    let text = String::from_utf8_lossy(input);
    let (header, claims) = text.split_once('\n').unwrap_or_default();
    for token in [&*text, &TestKey(1).sign(header, claims)] {
        let verified =
            Jwt::parse(token).and_then(|it| it.verify(&issuer, &issuer.keys, Timestamp::default()));
        if let Ok(verified) = verified {
            let mut principals = Subject::parse(&verified.subject).principals();
            assert!(principals.all(|it| it == "*" || catalog::issuer_of(it) == Some("corp")));
        }
    }
});
