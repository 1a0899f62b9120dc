//! Tests of stores and certificate verification, by handshakes in memory.

use super::*;
use crate::{ClientSecurity, ListenerPeers, ListenerSecurity, test_authority::TestAuthority};
use protocol::security::SecurityProtocol;

type Pairs<'a> = &'a [(&'a str, &'a str)];

fn data(name: &str) -> String {
    format!("{}/testdata/{name}", env!("CARGO_MANIFEST_DIR"))
}

fn settings(pairs: Pairs<'_>) -> SecuritySettings {
    SecuritySettings::new(pairs.iter().copied())
}

/// Returns the subject of the client's certificate, or the error of the side that fails first.
fn handshake(
    server: Pairs<'_>,
    client_auth: ClientAuth,
    client: Pairs<'_>,
    host: &str,
) -> Result<Option<String>, String> {
    let server = server_config(&settings(server), client_auth).map_err(|error| error.to_string())?;
    let client = client_config(&settings(client)).map_err(|error| error.to_string())?;
    let server = try_handshake(server.config, client, host)?;
    assert!(!server.is_handshaking());
    Ok(server.peer_certificates().map(|chain| CertificateInfo::parse(&chain[0]).unwrap().subject()))
}

#[test]
fn stores_of_keytool_and_openssl_give_same_principal_as_in_java() {
    for (key_store, trust_store) in [
        ("keystore.jks", "truststore.p12"),
        ("keystore.p12", "certificate.pem"),
        ("two-passwords.p12", "two-passwords.p12"),
        ("encrypted.pem", "truststore.jks"),
        ("encrypted-3des.pem", "keystore.jks"),
    ] {
        let key_store = data(key_store);
        let trust_store = data(trust_store);
        let both = [
            (KEYSTORE, key_store.as_str()),
            ("ssl.keystore.password", "store-secret"),
            ("ssl.key.password", "key-secret"),
            (TRUSTSTORE, trust_store.as_str()),
            ("ssl.truststore.password", "store-secret"),
        ];
        let subject = handshake(&both, ClientAuth::Required, &both, "localhost").unwrap();
        assert_eq!(
            subject.unwrap(),
            r"1.2.840.113549.1.9.1=#1603614062,CN=localhost,O=Acme\, Inc.,C=US",
            "{key_store}"
        );
        assert!(handshake(&both, ClientAuth::None, &both, "other").is_err(), "the common name is checked");
    }
}

#[test]
fn wrong_password_is_reported_with_key_and_without_password() {
    for (file, store_password, key_password) in [
        ("keystore.jks", "hunter2", "key-secret"),
        ("keystore.jks", "store-secret", "hunter2"),
        ("keystore.p12", "hunter2", "hunter2"),
        ("two-passwords.p12", "store-secret", "hunter2"),
        ("two-passwords.p12", "hunter2", "key-secret"),
        ("encrypted.pem", "hunter2", "hunter2"),
    ] {
        let path = data(file);
        let pairs = [
            ("listener.name.a.ssl.keystore.location", path.as_str()),
            ("ssl.keystore.password", store_password),
            ("ssl.key.password", key_password),
        ];
        let error = server_config(&settings(&pairs).for_listener("A"), ClientAuth::None).unwrap_err();
        assert_eq!(error.key, pairs[0].0);
        assert!(error.reason.contains("password") && !error.reason.contains("hunter2"), "{error}");
    }
}

#[test]
fn peer_is_rejected_unless_issuer_and_host_name_match() {
    let authority = TestAuthority::new("CA");
    let other = TestAuthority::new("CA");
    let own = authority.issue("node", &["kafka"]).unwrap();
    let foreign = other.issue("node", &["kafka"]).unwrap();
    let trusted = authority.certificate();
    let one_line = own.key.replace('\n', " ");
    let trust = ("ssl.truststore.certificates", trusted.as_str());
    let good = [trust, ("ssl.keystore.key", &one_line), ("ssl.keystore.certificate.chain", &own.certificate)];
    let bad = [trust, ("ssl.keystore.key", &foreign.key), ("ssl.keystore.certificate.chain", &foreign.certificate)];
    let unnamed = [trust, ("ssl.endpoint.identification.algorithm", "")];

    assert_eq!(handshake(&good, ClientAuth::Required, &good, "kafka"), Ok(Some("CN=node".to_owned())));
    assert_eq!(handshake(&good, ClientAuth::Requested, &[trust], "kafka"), Ok(None));
    assert_eq!(handshake(&good, ClientAuth::None, &unnamed, "other"), Ok(None));
    for (server, client_auth, client, host) in [
        (&good[..], ClientAuth::Required, &[trust][..], "kafka"),
        (&good, ClientAuth::Requested, &bad, "kafka"),
        (&bad, ClientAuth::None, &unnamed, "kafka"),
        // The common name does not count, because the certificate has a DNS name.
        (&good, ClientAuth::None, &[trust], "node"),
    ] {
        let error = handshake(server, client_auth, client, host).unwrap_err();
        assert!(error.contains("certificate") && !error.starts_with("ssl."), "{error}");
    }
    let mixed = handshake(&[good[1], bad[2]], ClientAuth::None, &[trust], "kafka").unwrap_err();
    assert_eq!(mixed, "ssl.keystore.key has a key that does not belong to its first certificate");
    assert!(handshake(&good[1..], ClientAuth::Required, &good, "kafka").unwrap_err().starts_with(TRUSTSTORE));
}

#[test]
fn listener_offers_only_configured_versions_and_cipher_suites() {
    let key_store = data("keystore.p12");
    let trust_store = data("certificate.pem");
    let connect = |server: (&str, &str), client: (&str, &str)| {
        let server = [(KEYSTORE, key_store.as_str()), ("ssl.keystore.password", "store-secret"), server];
        handshake(&server, ClientAuth::None, &[(TRUSTSTORE, &trust_store), client], "localhost").is_ok()
    };
    assert!(connect((PROTOCOLS, "TLSv1.1,TLSv1.2"), (PROTOCOLS, "")));
    assert!(!connect((PROTOCOLS, "TLSv1.3"), (PROTOCOLS, "TLSv1.2")));
    assert!(!connect((PROTOCOLS, "TLSv1.1"), (PROTOCOLS, "")));
    assert!(connect((CIPHERS, "TLS_AES_256_GCM_SHA384"), (CIPHERS, "")));
    assert!(!connect((CIPHERS, "TLS_AES_256_GCM_SHA384"), (CIPHERS, "TLS_AES_128_GCM_SHA256")));
}

#[test]
fn reload_keeps_previous_value_when_new_stores_are_invalid() {
    let with = |password| settings(&[("ssl.key.password", password)]);
    let value = Reloadable::new(&with("a"), None, || Ok(1)).unwrap();
    assert_eq!((value.reload(&with("a"), || Ok(2)), value.get()), (Ok(false), 1));
    assert!(value.reload(&with("b"), || Err(with("b").error(KEYSTORE, "is corrupt"))).is_err());
    assert_eq!(
        (value.reload(&with("b"), || Err(with("b").error(KEYSTORE, "is corrupt"))), value.get()),
        (Ok(false), 1)
    );
    assert_eq!((value.reload(&with("b"), || Ok(4)), value.get()), (Ok(true), 4));
}

#[test]
fn owner_of_trusted_certificate_cannot_issue_others() {
    let key = rcgen::KeyPair::generate().unwrap();
    let forged_key = rcgen::KeyPair::generate().unwrap();
    let alice = rcgen::CertificateParams::new(["kafka".to_owned()]).unwrap();
    let mut admin = alice.clone();
    admin.distinguished_name.push(rcgen::DnType::CommonName, "admin");
    let own = (key.serialize_pem(), alice.self_signed(&key).unwrap().pem());
    let forged = admin.signed_by(&forged_key, &rcgen::Issuer::from_params(&alice, &key)).unwrap();
    let forged = (forged_key.serialize_pem(), forged.pem());
    let [own, forged] = [&own, &forged].map(|(key, chain)| {
        [
            ("ssl.keystore.key", &**key),
            ("ssl.keystore.certificate.chain", chain),
            ("ssl.truststore.certificates", &own.1),
        ]
    });
    assert!(handshake(&own, ClientAuth::Required, &own, "kafka").is_ok());
    assert!(handshake(&own, ClientAuth::Required, &forged, "kafka").unwrap_err().contains("UnknownIssuer"));
    assert!(handshake(&forged, ClientAuth::None, &own, "kafka").unwrap_err().contains("UnknownIssuer"));
}

#[test]
fn store_of_listener_overrides_general_store_of_other_form() {
    let general = ("ssl.truststore.certificates", "not read");
    let file = data("certificate.pem");
    let own = settings(&[general, ("listener.name.a.ssl.truststore.location", &file)]);
    assert_eq!(stores::trusted(&own.for_listener("A")).unwrap().unwrap().len(), 1);
    assert!(stores::trusted(&settings(&[general, (TRUSTSTORE, &file)])).unwrap_err().reason.contains("both set"));
}

#[test]
fn dynamic_change_is_rejected_when_it_would_lock_peers_out() {
    let authority = TestAuthority::new("CA");
    let other = TestAuthority::new("CA");
    let stores_with = |issuer: &TestAuthority, name, hosts: &[&str], allows_other_names: bool| {
        let issued = issuer.issue(name, hosts).unwrap();
        let trusted = ("ssl.truststore.certificates", issuer.certificate());
        SecuritySettings::new([
            ("ssl.keystore.key", issued.key),
            ("ssl.keystore.certificate.chain", issued.certificate),
            ("ssl.allow.san.changes", allows_other_names.to_string()),
            trusted,
        ])
    };
    let stores = |issuer, name, hosts: &[&str]| stores_with(issuer, name, hosts, false);
    let first = stores(&authority, "node", &["a"]);
    let listener = ListenerSecurity::load(&first, "A", SecurityProtocol::Ssl, ListenerPeers::Nodes).unwrap();
    let login = ClientSecurity::load(&first, SecurityProtocol::Ssl, "").unwrap();
    assert_eq!(listener.validate(&stores(&authority, "node", &["a", "b"]), login.as_deref()), Ok(()));
    assert_eq!(listener.validate(&stores_with(&authority, "node", &["b"], true), login.as_deref()), Ok(()));
    assert_eq!(listener.validate(&stores(&other, "node", &["a"]), None), Ok(()));
    for (changed, reason) in [
        (stores(&other, "node", &["a"]), "do not let nodes connect"),
        (stores(&authority, "other", &["a"]), "ssl.allow.dn.changes"),
        (stores(&authority, "node", &["b"]), "ssl.allow.san.changes"),
    ] {
        assert!(listener.validate(&changed, login.as_deref()).unwrap_err().reason.contains(reason), "{reason}");
    }
}

#[test]
fn listener_admits_own_login_only_when_it_trusts_own_certificate() {
    let authority = TestAuthority::new("CA");
    let other = TestAuthority::new("other");
    for (issuer, is_admitted) in [(&authority, true), (&other, false)] {
        let own = issuer.issue("node", &["*.local", "kafka"]).unwrap();
        let stores = settings(&[
            ("ssl.keystore.key", &own.key),
            ("ssl.keystore.certificate.chain", &own.certificate),
            ("ssl.truststore.certificates", &authority.certificate()),
        ]);
        let listener = ListenerSecurity::load(&stores, "A", SecurityProtocol::Ssl, ListenerPeers::Nodes).unwrap();
        let login = ClientSecurity::load(&stores, SecurityProtocol::Ssl, "").unwrap().unwrap();
        assert_eq!(listener.check_login(&stores, &login).is_ok(), is_admitted);
    }
}

type Issuer = rcgen::CertifiedIssuer<'static, rcgen::KeyPair>;

fn issuer() -> Issuer {
    let mut params = rcgen::CertificateParams::default();
    params.distinguished_name.push(rcgen::DnType::CommonName, "CA");
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    Issuer::self_signed(params, rcgen::KeyPair::generate().unwrap()).unwrap()
}

/// Returns the settings of the listener `A` with mutual TLS, and with a new certificate after `edit`.
fn node_stores(signer: &Issuer, trusted: &Issuer, edit: fn(&mut rcgen::CertificateParams)) -> SecuritySettings {
    let key = rcgen::KeyPair::generate().unwrap();
    let mut params = rcgen::CertificateParams::new(["advertised", "voter", "unused"].map(String::from)).unwrap();
    edit(&mut params);
    let node = settings(&[
        ("node.id", "1"),
        ("advertised.listeners", "B://unused:1,A://advertised:2"),
        ("controller.listener.names", "A"),
        ("controller.quorum.voters", "1@voter:2,2@unused:2"),
        ("ssl.client.auth", "required"),
        ("ssl.keystore.key", &key.serialize_pem()),
        ("ssl.keystore.certificate.chain", &params.signed_by(&key, signer).unwrap().pem()),
        ("ssl.truststore.certificates", &trusted.pem()),
    ]);
    node.for_listener("A")
}

#[test]
fn node_keeps_its_stores_when_renewed_ones_would_lock_nodes_out() {
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    let ca = issuer();
    let other = issuer();
    let first = node_stores(&ca, &ca, |_| ());
    for (what, renewed, is_refused) in [
        ("a plain renewal", node_stores(&ca, &ca, |_| ()), false),
        ("a new authority in both stores", node_stores(&other, &other, |_| ()), false),
        ("without an unused name", node_stores(&ca, &ca, |it| it.subject_alt_names.truncate(2)), false),
        ("without the voter's name", node_stores(&ca, &ca, |it| it.subject_alt_names.truncate(1)), true),
        ("without the advertised name", node_stores(&ca, &ca, |it| drop(it.subject_alt_names.remove(0))), true),
        ("only for servers", node_stores(&ca, &ca, |it| it.extended_key_usages = vec![ServerAuth]), true),
        ("only for clients", node_stores(&ca, &ca, |it| it.extended_key_usages = vec![ClientAuth]), true),
        ("an unknown issuer", node_stores(&other, &ca, |_| ()), true),
        ("a trust store without the issuer", node_stores(&ca, &other, |_| ()), true),
    ] {
        let load = |peers| ListenerSecurity::load(&first, "A", SecurityProtocol::Ssl, peers).unwrap();
        let listener = load(ListenerPeers::Nodes);
        let for_clients = load(ListenerPeers::Clients);
        let login = ClientSecurity::load(&first, SecurityProtocol::Ssl, "").unwrap().unwrap();
        let refusals = |stores| {
            listener.refresh(stores);
            login.refresh(stores);
            for_clients.refresh(stores);
            [listener.reload_failure(), login.reload_failure(), for_clients.reload_failure()].map(|it| it.is_some())
        };
        assert_eq!(refusals(&renewed), [is_refused, is_refused, false], "{what}");
        assert_eq!(listener.check_login(&first, &login), Ok(()), "{what}");
        assert_eq!(refusals(&first), [false; 3], "{what}");
    }
}

#[test]
fn node_keeps_its_stores_when_renewal_changes_its_principal() {
    let authority = TestAuthority::new("CA");
    let mutual = ("ssl.client.auth", "required");
    for (configs, is_refused) in [
        (vec![mutual], true),
        (vec![("authorizer.class.name", "StandardAuthorizer")], true),
        (vec![], false),
        (vec![mutual, ("ssl.allow.dn.changes", "true")], false),
        (vec![mutual, ("ssl.principal.mapping.rules", "RULE:^CN=(node).*$/$1/")], false),
    ] {
        let [first, renewed] = ["node-old", "node-new"].map(|name| {
            let issued = authority.issue(name, &["kafka"]).unwrap();
            let trusted = authority.certificate();
            let mut pairs = vec![
                ("ssl.keystore.key", issued.key.as_str()),
                ("ssl.keystore.certificate.chain", issued.certificate.as_str()),
                ("ssl.truststore.certificates", trusted.as_str()),
            ];
            pairs.extend_from_slice(&configs);
            settings(&pairs).for_listener("A")
        });
        let listener = ListenerSecurity::load(&first, "A", SecurityProtocol::Ssl, ListenerPeers::Nodes).unwrap();
        let login = ClientSecurity::load(&first, SecurityProtocol::Ssl, "").unwrap().unwrap();
        listener.refresh(&renewed);
        login.refresh(&renewed);
        let refusals = [listener.reload_failure().is_some(), login.reload_failure().is_some()];
        assert_eq!(refusals, [is_refused; 2], "{configs:?}");
    }
}

#[test]
fn login_takes_renewed_certificate_when_it_never_trusted_its_own() {
    let of_brokers = issuer();
    let of_controllers = issuer();
    let stores = || node_stores(&of_brokers, &of_controllers, |_| ());
    let login = ClientSecurity::load(&stores(), SecurityProtocol::Ssl, "").unwrap().unwrap();
    let before = login.tls_config().unwrap();
    login.refresh(&stores());
    assert!(!Arc::ptr_eq(&login.tls_config().unwrap(), &before));
}

#[test]
fn error_names_basic_constraints_when_peer_is_marked_as_authority() {
    let ca = issuer();
    let good = node_stores(&ca, &ca, |_| ());
    let marked = node_stores(&ca, &ca, |it| it.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained));
    for (server, client) in [(&marked, &good), (&good, &marked)] {
        let server = server_config(server, ClientAuth::Required).unwrap();
        let error = server.accept(&client_config(client).unwrap()).unwrap_err();
        assert!(error.contains("basicConstraints=CA:FALSE"), "{error}");
    }
}

/// Returns a key and a chain, as PEM, whose own, intermediate and root certificates expire in these years.
fn key_store(last_years: [i32; 3]) -> (String, String) {
    let [own, intermediate, root] = [0, 1, 2].map(|index| {
        let mut params = rcgen::CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, index.to_string());
        params.not_after = rcgen::date_time_ymd(last_years[index], 1, 1);
        if index > 0 {
            params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        }
        (params, rcgen::KeyPair::generate().unwrap())
    });
    let chain = [(&own, &intermediate), (&intermediate, &root), (&root, &root)].map(|((params, key), issuer)| {
        params.signed_by(key, &rcgen::Issuer::from_params(&issuer.0, &issuer.1)).unwrap().pem()
    });
    (own.1.serialize_pem(), chain.concat())
}

#[test]
fn inter_broker_listener_accepts_replacement_of_expired_chain() {
    let stores = |last_years| {
        let (key, chain) = key_store(last_years);
        let trusted = ("ssl.truststore.certificates", chain[chain.rfind("-----BEGIN").unwrap()..].to_owned());
        SecuritySettings::new([
            ("ssl.keystore.key", key),
            ("ssl.keystore.certificate.chain", chain),
            ("ssl.endpoint.identification.algorithm", String::new()),
            trusted,
        ])
    };
    // The new chain has another root, which only nodes that can still connect would mind.
    for (old, is_accepted) in [([3000, 3000, 3000], false), ([2000, 3000, 3000], true), ([3000, 2000, 3000], true)] {
        let first = stores(old);
        let listener = ListenerSecurity::load(&first, "A", SecurityProtocol::Ssl, ListenerPeers::Nodes).unwrap();
        let login = ClientSecurity::load(&first, SecurityProtocol::Ssl, "").unwrap();
        let result = listener.validate(&stores([3000, 3000, 3000]), login.as_deref());
        assert_eq!(result.is_ok(), is_accepted, "{old:?}: {result:?}");
    }
}

#[test]
fn listener_and_login_never_replace_valid_certificate_by_expired_one() {
    let stores = |last_years| {
        let (key, chain) = key_store(last_years);
        let trusted = ("ssl.truststore.certificates", chain.clone());
        SecuritySettings::new([("ssl.keystore.key", key), ("ssl.keystore.certificate.chain", chain), trusted])
    };
    // The years of the old and the new chain, whether a reload takes the new one, and whether a dynamic config may.
    for (old, new, is_loaded, is_accepted) in [
        ([3000, 3000, 3000], [2001, 3000, 3000], false, false),
        ([3000, 3000, 3000], [3000, 2001, 3000], false, false),
        ([3000, 3000, 3000], [3000, 3000, 2001], true, true),
        ([3000, 2000, 3000], [2001, 3000, 3000], false, false),
        ([3000, 2000, 3000], [3000, 2001, 3000], true, true),
        ([2000, 3000, 3000], [2001, 3000, 3000], true, false),
        ([2000, 3000, 3000], [3000, 3000, 3000], true, true),
    ] {
        let first = stores(old);
        let second = stores(new);
        let listener = ListenerSecurity::load(&first, "A", SecurityProtocol::Ssl, ListenerPeers::Nodes).unwrap();
        let login = ClientSecurity::load(&first, SecurityProtocol::Ssl, "").unwrap().unwrap();
        let refusal = listener.validate(&second, None).err().map(|error| error.reason.contains("has expired"));
        assert_eq!(refusal, (!is_accepted).then_some(true), "{old:?} to {new:?}");
        let expiry = listener.certificate_expiry();
        let config = login.tls_config().unwrap();
        listener.refresh(&second);
        login.refresh(&second);
        let changed = [listener.certificate_expiry() != expiry, !Arc::ptr_eq(&login.tls_config().unwrap(), &config)];
        assert_eq!(changed, [is_loaded; 2], "{old:?} to {new:?}");
    }
}

#[test]
fn ready_tls_stream_yields_after_time_slice() {
    use runtime::{
        net::{Listener, Stream},
        task,
    };
    use std::task::{Context, Waker};

    fn yields_after_work(operation: impl Future) -> bool {
        while !task::is_time_slice_expired() {
            std::hint::spin_loop();
        }
        std::pin::pin!(operation).poll(&mut Context::from_waker(Waker::noop())).is_pending()
    }

    let stores = settings(&[
        (KEYSTORE, data("keystore.jks").as_str()),
        ("ssl.keystore.password", "store-secret"),
        ("ssl.key.password", "key-secret"),
        (TRUSTSTORE, data("truststore.p12").as_str()),
        ("ssl.truststore.password", "store-secret"),
    ]);
    let config = server_config(&stores, ClientAuth::None).unwrap().config;
    task::block_on_real(async {
        let listener = Listener::bind("127.0.0.1:0").await.unwrap();
        let client = Stream::connect(&listener.local_address().to_string()).await.unwrap();
        let accepting = task::spawn("tls-accept", listener.accept().await.unwrap().0.accept_tls(config));
        let mut client = client.connect_tls(client_config(&stores).unwrap(), "localhost").await.unwrap();
        client.send(b"ab", &[]).await.unwrap();
        let (mut read, _write) = accepting.await.unwrap().unwrap().0.into_split();
        // The second byte stays in the session, so the next read has no need to wait.
        let mut buffer = Default::default();
        read.read_wanted(&mut buffer, std::num::NonZero::new(1), || false).await.unwrap();
        assert!(yields_after_work(read.read(&mut buffer)));
        assert!(yields_after_work(client.send(b"c", &[])));
    });
}
