//! A CA for tests, and TLS clients.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use anabranch_server::security::TlsConfig;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer, DnType, IsCa,
    KeyIdMethod, KeyPair, RevokedCertParams, date_time_ymd,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, RootCertStore};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::common::{Client, soon};

pub(super) struct Pair {
    pub(super) certificate: String,
    pub(super) key: String,
}

pub(super) struct Ca {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: TempDir,
}

impl Ca {
    pub(super) fn new() -> Self {
        Self::with(IsCa::Ca(BasicConstraints::Unconstrained))
    }

    /// Returns an issuer whose own certificate has CA:FALSE.
    pub(super) fn without_authority() -> Self {
        Self::with(IsCa::ExplicitNoCa)
    }

    /// Returns the issuer's own certificate and key, as PEM.
    pub(super) fn identity(&self) -> String {
        self.issuer.pem() + &self.issuer.key().serialize_pem()
    }

    fn with(is_ca: IsCa) -> Self {
        let mut params = CertificateParams::default();
        params.is_ca = is_ca;
        Self {
            issuer: CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap(),
            directory: tempfile::tempdir().unwrap(),
        }
    }

    /// Returns a certificate for `CN=name` and its key, as PEM. Its serial number is the name.
    pub(super) fn issue(&self, name: &str, hosts: &[&str]) -> String {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(name.as_bytes().to_vec().into());
        let key = KeyPair::generate().unwrap();
        params.signed_by(&key, &self.issuer).unwrap().pem() + &key.serialize_pem()
    }

    /// Returns a client's certificate that expires at the start of `year`, and its key, as PEM.
    pub(super) fn issue_until(&self, year: i32) -> Pair {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "node");
        params.not_after = date_time_ymd(year, 1, 1);
        let key = KeyPair::generate().unwrap();
        Pair {
            certificate: params.signed_by(&key, &self.issuer).unwrap().pem(),
            key: key.serialize_pem(),
        }
    }

    /// Returns the issuer's own certificate, as PEM.
    pub(super) fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Returns a list that revokes the certificates of `names`, as PEM.
    pub(super) fn revoke(&self, names: &[&str]) -> String {
        let revoked = |name: &&str| RevokedCertParams {
            serial_number: name.as_bytes().to_vec().into(),
            revocation_time: date_time_ymd(2020, 1, 1),
            reason_code: None,
            invalidity_date: None,
        };
        let params = CertificateRevocationListParams {
            this_update: date_time_ymd(2020, 1, 1),
            next_update: date_time_ymd(4000, 1, 1),
            crl_number: 1.into(),
            issuing_distribution_point: None,
            revoked_certs: names.iter().map(revoked).collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        params.signed_by(&self.issuer).unwrap().pem().unwrap()
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.directory.path().join(name);
        std::fs::write(&path, content).unwrap();
        path
    }

    /// Returns the settings of a listener for `localhost` that trusts this CA.
    pub(super) fn listener(&self) -> TlsConfig {
        TlsConfig {
            keystore: Some(self.write("broker.pem", self.issue("broker", &["localhost"]))),
            truststore: Some(self.write("ca.pem", self.issuer.pem())),
            ..TlsConfig::default()
        }
    }

    /// Returns the settings of a client that trusts this CA, with the certificate and key in `identity`.
    pub(super) fn client_config(&self, identity: Option<&str>) -> ClientConfig {
        let mut roots = RootCertStore::empty();
        roots.add(self.issuer.der().clone()).unwrap();
        #[expect(deprecated, reason = "the provider that the broker uses")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let builder = builder.unwrap().with_root_certificates(roots);
        let Some(pem) = identity.map(str::as_bytes) else {
            return builder.with_no_client_auth();
        };
        let chain = vec![CertificateDer::from_pem_slice(pem).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(pem).unwrap();
        builder.with_client_auth_cert(chain, key).unwrap()
    }

    pub(super) async fn client(&self, address: SocketAddr, identity: Option<&str>) -> Client {
        tunnel(connect(address, self.client_config(identity)).await.unwrap()).await
    }
}

pub(super) async fn connect(
    address: SocketAddr,
    config: ClientConfig,
) -> std::io::Result<TlsStream<TcpStream>> {
    let socket = soon(TcpStream::connect(address)).await?;
    socket.set_nodelay(true)?;
    soon(TlsConnector::from(Arc::new(config)).connect("localhost".try_into().unwrap(), socket)).await
}

/// Returns a client whose bytes go through `tls`.
pub(super) async fn tunnel(mut tls: TlsStream<TcpStream>) -> Client {
    let entrance = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = Client::connect(entrance.local_addr().unwrap()).await;
    let (mut plain, _) = entrance.accept().await.unwrap();
    tokio::spawn(async move { tokio::io::copy_bidirectional(&mut plain, &mut tls).await });
    client
}
