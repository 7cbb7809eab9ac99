//! Validity periods, and files that change while a server runs.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use model::Timestamp;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use tempfile::TempDir;
use tls::{Identity, ServerFiles, ServerTls};

struct Issued {
    pem: String,
    key: KeyPair,
    params: CertificateParams,
}

/// A directory that is updated as Kubernetes updates a secret: by swapping the link `..data`.
struct Mount(TempDir);

fn issue(name: &str, from: i32, until: i32, issuer: Option<&Issued>) -> Issued {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    params.not_before = date_time_ymd(from, 1, 1);
    params.not_after = date_time_ymd(until, 1, 1);
    if name != "node" {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    let key = KeyPair::generate().unwrap();
    let signed = match issuer {
        Some(it) => params.signed_by(&key, &Issuer::from_params(&it.params, &it.key)),
        None => params.self_signed(&key),
    };
    let pem = signed.unwrap().pem();
    Issued { pem, key, params }
}

fn year(year: i32) -> Timestamp {
    Timestamp::from_millis(date_time_ymd(year, 1, 1).unix_timestamp() * 1000).unwrap()
}

impl Mount {
    fn serve(chain: &[&Issued], authorities: &[&Issued]) -> (Self, ServerTls) {
        let it = Self(tempfile::tempdir().unwrap());
        it.update(chain, &chain[0].key, authorities);
        let [certificate, key, ca] = ["tls.crt", "tls.key", "ca.crt"].map(|name| {
            symlink(format!("..data/{name}"), it.0.path().join(name)).unwrap();
            it.0.path().join(name)
        });
        let server = ServerTls::load(ServerFiles {
            identity: Identity { certificate, key },
            client_authorities: (!authorities.is_empty()).then_some(ca),
        });
        (it, server.unwrap())
    }

    fn update(&self, chain: &[&Issued], key: &KeyPair, authorities: &[&Issued]) {
        let version = tempfile::tempdir_in(&self.0).unwrap().keep();
        let pem = |all: &[&Issued]| String::from_iter(all.iter().map(|it| &*it.pem));
        let files = [
            ("tls.crt", pem(chain)),
            ("tls.key", key.serialize_pem()),
            ("ca.crt", pem(authorities)),
        ];
        for (name, text) in files {
            fs::write(version.join(name), text).unwrap();
            fs::set_permissions(version.join(name), fs::Permissions::from_mode(0o400)).unwrap();
        }
        let [next, current] = ["..data_tmp", "..data"].map(|name| self.0.path().join(name));
        symlink(version, &next).unwrap();
        fs::rename(next, current).unwrap();
    }
}

#[test]
fn a_new_certificate_is_used_once_its_key_is_there() {
    let [old, new] = [2040, 2041].map(|until| issue("node", 2020, until, None));
    let (mount, tls) = Mount::serve(&[&old], &[]);
    let now = year(2030);
    assert_eq!(tls.reload(now), Ok(false));

    mount.update(&[&new], &old.key, &[]);
    assert!(tls.reload(now).is_err());
    assert_eq!(tls.reload(now), Ok(false));
    assert_eq!(tls.report().expires(), Some(year(2040)));

    mount.update(&[&new], &new.key, &[]);
    assert_eq!(tls.reload(now), Ok(true));
    assert_eq!(tls.report().expires(), Some(year(2041)));
}

#[test]
fn a_valid_chain_is_not_replaced_by_an_invalid_one() {
    let root = issue("root", 2020, 2060, None);
    let stale = issue("middle", 2020, 2025, Some(&root));
    let [old, expired, early] = [(2020, 2040), (2020, 2021), (2035, 2050)]
        .map(|(from, until)| issue("node", from, until, Some(&root)));
    let under_stale = issue("node", 2020, 2050, Some(&stale));
    let (mount, tls) = Mount::serve(&[&old], &[]);
    let now = year(2030);
    let rows = [
        (
            &[&expired][..],
            "the certificate of --tls-cert has expired, on 2021-01-01",
        ),
        (
            &[&under_stale, &stale],
            "the authority 'middle' in --tls-cert has expired",
        ),
        (&[&early], "is not valid before 2035-01-01"),
    ];
    for (chain, expected) in rows {
        mount.update(chain, &chain[0].key, &[]);
        let error = tls.reload(now).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
        assert_eq!(tls.reload(now), Ok(false));
        assert_eq!(tls.report().expires(), Some(year(2040)));
    }
    assert_eq!(
        tls.reload(year(2035)),
        Ok(true),
        "the last one has become valid"
    );
    assert_eq!(tls.report().expires(), Some(year(2050)));
}

#[test]
fn the_expiry_is_the_earliest_of_the_chain_and_the_authorities() {
    let root = issue("root", 2020, 2060, None);
    let [middle, renewed] = [2035, 2055].map(|until| issue("middle", 2020, until, Some(&root)));
    let leaf = issue("node", 2020, 2050, Some(&middle));
    let users = issue("users", 2020, 2033, None);
    let rows = [
        (
            &[&leaf, &middle, &root][..],
            &[][..],
            2035,
            "'middle' in --tls-cert",
        ),
        (
            &[&leaf, &middle, &renewed, &users],
            &[],
            2050,
            "certificate of --tls-cert",
        ),
        (
            &[&leaf, &middle],
            &[&root, &users],
            2033,
            "'users' in --tls-client-ca",
        ),
        (
            &[&leaf],
            &[&renewed, &middle],
            2050,
            "certificate of --tls-cert",
        ),
    ];
    for (chain, authorities, expires, named) in rows {
        let report = Mount::serve(chain, authorities).1.report();
        assert_eq!(report.expires(), Some(year(expires)), "{named}");
        assert_eq!(report.warnings(year(expires - 1)), [""; 0]);
        let warnings = report.warnings(year(expires));
        let expected = format!("{named} expires within two weeks, on {expires}-01-01");
        assert!(
            matches!(&warnings[..], [only] if only.contains(&expected)),
            "{warnings:?}"
        );
    }
}
