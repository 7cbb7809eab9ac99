//! The server's side of the SASL mechanisms PLAIN (RFC 4616), OAUTHBEARER (RFC 7628) and SCRAM (RFC 5802), without channel binding.
//!
//! ```text
//! client-first   n,[a=user],n=user,r=client nonce[,extensions]
//! server-first   r=client nonce and server nonce,s=salt,i=iterations
//! client-final   c=base64 of "n,[a=user],",r=both nonces[,extensions],p=proof
//! server-final   v=signature
//! ```
//!
//! Errors are fixed strings that never quote the input, because any part of a message may be a misplaced password.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use model::Entropy;
use zeroize::Zeroizing;

use crate::{LoginProof, ScramCredential, ScramMechanism};

const OTHER_IDENTITY: &str = "the authorization id must be empty or equal to the user name";

/// The first message of a SCRAM client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScramStart {
    user: String,
    /// `gs2-header`, which the final message repeats.
    header: String,
    /// `client-first-message-bare`, which both sides sign.
    bare: String,
    nonce: String,
}

/// A SCRAM login that waits for the client's final message.
#[derive(Debug)]
pub struct ScramExchange {
    start: ScramStart,
    credential: ScramCredential,
    /// The client's nonce, followed by the server's.
    nonce: String,
    challenge: String,
}

/// A client's response to a challenge, not yet checked against an account.
#[derive(Clone, PartialEq, Eq)]
pub struct ScramProof {
    pub(crate) user: String,
    mechanism: ScramMechanism,
    /// `AuthMessage`: the whole exchange up to the proof.
    transcript: String,
    pub(crate) bytes: Vec<u8>,
}

impl LoginProof {
    /// Parses the message of SASL PLAIN.
    pub fn of_plain(message: &[u8]) -> Result<Self, &'static str> {
        let mut parts = text(message)?.split('\0');
        let [Some(identity), Some(user), Some(password), None] = [(); 4].map(|()| parts.next())
        else {
            return Err("a PLAIN message has three parts, separated by zero bytes");
        };
        if user.is_empty() || password.is_empty() {
            return Err("the user name or the password is empty");
        }
        if !identity.is_empty() && identity != user {
            return Err(OTHER_IDENTITY);
        }
        Ok(Self::of_password(user, password))
    }

    /// Parses the first message of SASL OAUTHBEARER. The user is taken from the token alone, so the authorization id
    /// and any extensions are ignored.
    pub fn of_oauthbearer(message: &[u8]) -> Result<Self, &'static str> {
        const SYNTAX: &str = "an OAUTHBEARER message must have the form n,,^Aauth=Bearer TOKEN^A^A";
        let mut parts = text(message)?
            .strip_suffix("\x01\x01")
            .ok_or(SYNTAX)?
            .split('\x01');
        let has_header = parts
            .next()
            .is_some_and(|it| it.starts_with("n,") || it.starts_with("y,"));
        let value = parts.find_map(|it| it.strip_prefix("auth="));
        match value.and_then(|it| it.split_once(' ')) {
            Some((scheme, token)) if has_header && scheme.eq_ignore_ascii_case("bearer") => {
                Ok(Self::of_token(token.trim()))
            }
            _ => Err(SYNTAX),
        }
    }
}

impl ScramStart {
    pub fn parse(message: &[u8]) -> Result<Self, &'static str> {
        const SYNTAX: &str = "the first SCRAM message must have the form n,,n=USER,r=NONCE";

        let message = text(message)?;
        let (binding, rest) = message.split_once(',').ok_or(SYNTAX)?;
        let (identity, bare) = rest.split_once(',').ok_or(SYNTAX)?;
        match binding {
            "n" | "y" => {}
            _ if binding.starts_with("p=") => return Err("SCRAM channel binding is not supported"),
            _ => return Err(SYNTAX),
        }

        let mut attributes = bare.split(',');
        let user = unescape(attribute(attributes.next(), "n=").ok_or(SYNTAX)?)?;
        let nonce = attribute(attributes.next(), "r=").ok_or(SYNTAX)?;
        if !nonce.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err("a SCRAM nonce consists of printable ASCII characters");
        }
        attributes.try_for_each(check_extension)?;

        if !identity.is_empty() && unescape(attribute(Some(identity), "a=").ok_or(SYNTAX)?)? != user
        {
            return Err(OTHER_IDENTITY);
        }

        Ok(Self {
            user,
            header: format!("{binding},{identity},"),
            bare: bare.to_owned(),
            nonce: nonce.to_owned(),
        })
    }

    pub fn user(&self) -> &str {
        &self.user
    }
}

impl ScramExchange {
    pub fn new(start: ScramStart, credential: ScramCredential, entropy: &dyn Entropy) -> Self {
        let mut random = [0; 24];
        entropy.fill(&mut random);
        let nonce = format!("{}{}", start.nonce, URL_SAFE_NO_PAD.encode(random));
        let salt = STANDARD.encode(&credential.salt);
        Self {
            challenge: format!("r={nonce},s={salt},i={}", credential.iterations),
            start,
            credential,
            nonce,
        }
    }

    /// Returns the server's first message.
    pub fn challenge(&self) -> &str {
        &self.challenge
    }

    /// Parses the client's final message.
    pub fn proof(&self, message: &[u8]) -> Result<ScramProof, &'static str> {
        const SYNTAX: &str = "the final SCRAM message must have the form c=biws,r=NONCE,p=PROOF";
        let (signed, proof) = text(message)?.rsplit_once(",p=").ok_or(SYNTAX)?;
        let mut attributes = signed.split(',');
        let binding = attribute(attributes.next(), "c=").ok_or(SYNTAX)?;
        let nonce = attribute(attributes.next(), "r=").ok_or(SYNTAX)?;
        attributes.try_for_each(check_extension)?;
        // Some clients always send `n,,` here, even if their first message had an authorization id. That id must equal
        // the user, so accepting this is safe.
        let omits_identity = binding == "biws" && self.start.header.starts_with('n');
        if !omits_identity && binding != STANDARD.encode(&self.start.header) {
            return Err("the final SCRAM message does not repeat the header of the first");
        }
        // Before 2.6.1, librdkafka prepends its client nonce a second time.
        if nonce != self.nonce && nonce.strip_prefix(&self.start.nonce) != Some(&self.nonce) {
            return Err("the final SCRAM message does not repeat the server's nonce");
        }
        let mechanism = self.credential.mechanism;
        let bytes = STANDARD.decode(proof).ok();
        let bytes = bytes.filter(|bytes| bytes.len() == mechanism.key_bytes());
        Ok(ScramProof {
            user: self.start.user.clone(),
            mechanism,
            transcript: format!("{},{},{signed}", self.start.bare, self.challenge),
            bytes: bytes.ok_or("the SCRAM proof is not the base64 of one hash")?,
        })
    }

    /// Returns the server's final message. Send it only after a successful login, because its signature would let the
    /// client guess the password offline.
    pub fn confirmation(&self, proof: &ScramProof) -> String {
        let key = &self.credential.server_key;
        let signature = proof.mechanism.sign(key, proof.transcript.as_bytes());
        format!("v={}", STANDARD.encode(signature))
    }
}

impl ScramProof {
    pub const fn mechanism(&self) -> ScramMechanism {
        self.mechanism
    }

    /// Recovers `ClientKey`. It is the same in every login with the right password, and random otherwise.
    pub fn client_key(&self, credential: &ScramCredential) -> Zeroizing<Vec<u8>> {
        let key = &credential.stored_key;
        let signature = self.mechanism.sign(key, self.transcript.as_bytes());
        let pairs = self.bytes.iter().zip(signature.as_ref());
        Zeroizing::new(pairs.map(|(proof, signature)| proof ^ signature).collect())
    }

    pub fn is_valid_for(&self, credential: &ScramCredential) -> bool {
        // The client cannot choose the compared bytes, so the comparison need not be constant-time.
        self.mechanism.digest(&self.client_key(credential)).as_ref() == credential.stored_key
    }
}

/// Omits the proof, which would allow offline guessing.
impl fmt::Debug for ScramProof {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ScramProof").field(&self.user).finish()
    }
}

fn text(message: &[u8]) -> Result<&str, &'static str> {
    str::from_utf8(message).map_err(|_| "a SASL message must be UTF-8")
}

fn attribute<'a>(text: Option<&'a str>, prefix: &str) -> Option<&'a str> {
    text?.strip_prefix(prefix).filter(|value| !value.is_empty())
}

/// Decodes a `saslname`.
fn unescape(name: &str) -> Result<String, &'static str> {
    let mut parts = name.split('=');
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (character, rest) = match part.split_at_checked(2) {
            Some(("2C", rest)) => (',', rest),
            Some(("3D", rest)) => ('=', rest),
            _ => return Err("in a SCRAM user name, ',' is written =2C and '=' is written =3D"),
        };
        plain.push(character);
        plain.push_str(rest);
    }
    Ok(plain)
}

/// Accepts the extensions that a server may ignore. As in Kafka, their names may be longer than one letter.
fn check_extension(extension: &str) -> Result<(), &'static str> {
    let is_name = |name: &str| !name.is_empty() && name.bytes().all(|it| it.is_ascii_alphabetic());
    match extension.split_once('=') {
        Some(("m", _)) => Err("mandatory SCRAM extensions are not supported"),
        Some(("tokenauth", value)) if value.eq_ignore_ascii_case("true") => {
            Err("delegation tokens are not supported; send a token as the password of PLAIN")
        }
        Some((name, value)) if is_name(name) && !value.is_empty() => Ok(()),
        _ => Err("a SCRAM extension must have the form NAME=VALUE"),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::CountingEntropy;

    const NONCE: &str = "rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const PROOF: &str = "dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    /// Returns the example exchange in section 3 of RFC 7677.
    fn example(header: &str) -> ScramExchange {
        let mechanism = ScramMechanism::Sha256;
        let salt = "W22ZaJ0SNY7soEsUEjb6gQ==";
        let bytes = STANDARD.decode(salt).unwrap();
        let salted = mechanism.salt_password("pencil", &bytes, 4096);
        let first = format!("{header}n=user,r=rOprNGfwEbeRWgbNEkqO");
        ScramExchange {
            start: ScramStart::parse(first.as_bytes()).unwrap(),
            credential: ScramCredential::import(mechanism, &bytes, 4096, &salted).unwrap(),
            nonce: NONCE.to_owned(),
            challenge: format!("r={NONCE},s={salt},i=4096"),
        }
    }

    #[test]
    fn the_example_of_the_rfc_logs_in() {
        let exchange = example("n,,");
        let last = format!("c=biws,r={NONCE},p={PROOF}");
        let proof = exchange.proof(last.as_bytes()).unwrap();
        assert!(proof.is_valid_for(&exchange.credential));
        assert!(!proof.is_valid_for(&ScramCredential::decoy(proof.mechanism, "user", b"k")));
        assert_eq!(
            exchange.confirmation(&proof),
            "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="
        );
        assert_eq!(format!("{proof:?}"), "ScramProof(\"user\")");
    }

    #[test]
    fn first_messages_are_parsed_strictly() {
        let rows = [
            ("n,,n=ann,r=x", Some("ann")),
            ("y,,n=jörg,r=x=+/", Some("jörg")),
            ("n,,n=a=2Cb=3D2C,r=x", Some("a,b=2C")),
            ("n,a=a=3D,n=a=3D,r=x", Some("a=")),
            ("n,,n=ann,r=x,tokenauth=false,other=1", Some("ann")),
            ("n,,n=ann,r=x,tokenauth=true", None),
            ("n,a=root,n=ann,r=x", None),
            ("n,ann,n=ann,r=x", None),
            ("p=tls-unique,,n=ann,r=x", None),
            ("n,,m=1,n=ann,r=x", None),
            ("n,,n=ann,r=x,m=1", None),
            ("n,,n=a=2,r=x", None),
            ("n,,n=a=ü,r=x", None),
            ("n,,n=,r=x", None),
            ("n,,n=ann,r=", None),
            ("n,,n=ann,r=x y", None),
            ("n,,n=ann,r=x,", None),
            ("n,,r=x,n=ann", None),
            ("", None),
        ];
        for (message, user) in rows {
            let start = ScramStart::parse(message.as_bytes()).ok();
            assert_eq!(start.as_ref().map(ScramStart::user), user, "{message}");
        }
    }

    #[test]
    fn final_messages_must_repeat_the_header_and_the_nonce() {
        let rows = [
            ("n,,", "c=biws,r=NONCE,x=1,p=PROOF", true),
            ("n,,", "c=biws,r=rOprNGfwEbeRWgbNEkqONONCE,p=PROOF", true),
            ("n,a=user,", "c=bixhPXVzZXIs,r=NONCE,p=PROOF", true),
            ("n,a=user,", "c=biws,r=NONCE,p=PROOF", true),
            ("y,,", "c=eSws,r=NONCE,p=PROOF", true),
            ("y,,", "c=biws,r=NONCE,p=PROOF", false),
            ("n,,", "c=eSws,r=NONCE,p=PROOF", false),
            ("n,,", "c=biws,r=rOprNGfwEbeRWgbNEkqO,p=PROOF", false),
            ("n,,", "c=biws,r=xNONCE,p=PROOF", false),
            ("n,,", "c=biws,r=NONCE,p=AAAA", false),
            ("n,,", "c=biws,r=NONCE,p=PROOF,x=1", false),
            ("n,,", "c=biws,r=NONCE", false),
        ];
        for (header, message, is_valid) in rows {
            let message = message.replace("NONCE", NONCE).replace("PROOF", PROOF);
            let proof = example(header).proof(message.as_bytes());
            assert_eq!(proof.is_ok(), is_valid, "{header} {message}");
        }
    }

    #[test]
    fn plain_messages_have_three_parts() {
        for message in ["\0ann\0pw", "ann\0ann\0pw"] {
            let expected = Ok(LoginProof::of_password("ann", "pw"));
            assert_eq!(LoginProof::of_plain(message.as_bytes()), expected);
        }
        for message in [
            "",
            "ann\0pw",
            "\0ann\0pw\0",
            "\0\0pw",
            "\0ann\0",
            "root\0ann\0pw",
        ] {
            assert!(
                LoginProof::of_plain(message.as_bytes()).is_err(),
                "{message:?}"
            );
        }
    }

    #[test]
    fn oauthbearer_messages_carry_a_token() {
        const JWT: &str = "eyJhbGciOiJub25lIn0.e30.";
        let rows = [
            ("n,,^auth=Bearer JWT^^", true),
            ("n,a=ann,^host=h^auth=bearer  JWT^k=v^^", true),
            ("n,,^auth=Bearer JWT^", false),
            ("n,,^auth=Basic JWT^^", false),
            ("p=tls,,^auth=Bearer JWT^^", false),
            ("n,,^^", false),
            ("^", false),
        ];
        for (message, is_valid) in rows {
            let bytes = message.replace('^', "\x01").replace("JWT", JWT);
            let expected = is_valid.then(|| LoginProof::Jwt(JWT.to_owned().into()));
            assert_eq!(
                LoginProof::of_oauthbearer(bytes.as_bytes()).ok(),
                expected,
                "{message}"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        #[test]
        fn every_name_survives_escaping(user in "[a,=2C3Dü]{1,12}", noise in "[cnrp,=ü\0]{0,20}") {
            let escaped = user.replace('=', "=3D").replace(',', "=2C");
            let start = ScramStart::parse(format!("n,a={escaped},n={escaped},r=x").as_bytes()).unwrap();
            prop_assert_eq!(start.user(), &user);
            let decoy = ScramCredential::decoy(ScramMechanism::Sha512, &user, b"k");
            let exchange = ScramExchange::new(start, decoy, &CountingEntropy::default());
            prop_assert!(exchange.challenge().starts_with("r=xAAEC"));
            prop_assert!(exchange.proof(noise.as_bytes()).is_err());
            let _ = (ScramStart::parse(noise.as_bytes()), LoginProof::of_plain(noise.as_bytes()));
        }
    }
}
