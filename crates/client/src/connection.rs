//! One connection to one broker, with one request at a time.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::{decode_response, encode_request};
use anabranch_wire::msg::{ApiVersionsRequest, ApiVersionsResponse};
use anabranch_wire::prim::{Message, Request};
use bytes::Bytes;
use rustls::ProtocolVersion;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;

use crate::buffers::BUFFERS;
use crate::error::reason;
use crate::handshakes::Handshakes;
use crate::overlap::first_success;
use crate::sasl::{self, Login, Step};
use crate::{Address, Config, Credentials, Error, ErrorKind, Family, Foreign, mute, probe};

/// The largest response to ApiVersions and to the SASL requests.
pub(crate) const SETUP_BYTES_MAX: usize = 1 << 20;

/// Bytes of a request that must leave within one silence timeout.
const WRITE_BYTES_MAX: usize = 128 << 10;

/// The time after which a host's next address is tried too (RFC 8305).
const NEXT_ADDRESS_AFTER: Duration = Duration::from_millis(250);

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Stream for T {}

/// A connection that has negotiated versions and has logged in.
///
/// It has no timeouts, unless [one is set](Self::set_silence_timeout). After an error, or a call that was cancelled,
/// it must be dropped.
pub struct Connection {
    pub(crate) stream: Box<dyn Stream>,
    pub(crate) address: Address,
    pub(crate) config: Arc<Config>,
    /// When to log in again; `None` if the session does not end.
    pub(crate) login_due: Option<Instant>,
    versions: BTreeMap<i16, RangeInclusive<i16>>,
    correlation_id: i32,
    silence_timeout: Option<Duration>,
    muted_until: Option<Instant>,
    /// The time from the end of the last request to the first byte of its response.
    pub(crate) response_delay: Duration,
}

impl Connection {
    /// Connects, negotiates versions and logs in.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn open(address: &Address, config: &Arc<Config>) -> Result<Self, Error> {
        let open = async {
            if let Some(login) = &config.service_login {
                login.admit(Instant::now())?;
            }
            let mut connection = Self::open_without_login(address, config).await?;
            connection.log_in().await?;
            Ok(connection)
        };
        open.await.map_err(|kind: ErrorKind| kind.at(address))
    }

    /// Connects and negotiates versions, for a caller that sends the SASL requests itself.
    ///
    /// # Errors
    /// [`ErrorKind`]
    pub async fn open_without_login(address: &Address, config: &Arc<Config>) -> Result<Self, ErrorKind> {
        let Some(handshakes) = config.tls.as_ref().and_then(|tls| tls.handshakes.as_ref()) else {
            return Self::establish(address, config)
                .await
                .map_err(SetupError::into_kind);
        };
        handshakes.admit(address, Instant::now())?;
        match Self::establish(address, config).await {
            Ok(connection) => {
                handshakes.note_success(address);
                Ok(connection)
            }
            Err(SetupError::Handshake(kind)) => {
                let kind = handshakes.note_failure(kind.at(address), Instant::now()).await;
                for broker in handshakes.take_brokers_to_try() {
                    tokio::spawn(try_handshake(broker, Arc::clone(config), Arc::clone(handshakes)));
                }
                Err(kind)
            }
            Err(SetupError::Other(kind)) => Err(kind),
        }
    }

    async fn establish(address: &Address, config: &Arc<Config>) -> Result<Self, SetupError> {
        let secured = secure(dial(address, config).await?, address, config).await?;
        let mut connection = Self {
            stream: secured.stream,
            address: address.clone(),
            config: Arc::clone(config),
            login_due: None,
            versions: BTreeMap::new(),
            correlation_id: 0,
            silence_timeout: None,
            muted_until: None,
            response_delay: Duration::ZERO,
        };
        match connection.negotiate().await {
            Ok(()) => Ok(connection),
            Err(ErrorKind::Closed(_)) if config.tls.is_none() && probe::speaks_tls(address, config).await => {
                Err(ErrorKind::Foreign(Foreign::Tls).into())
            }
            Err(ErrorKind::Closed(reason)) if secured.awaits_verdict => {
                Err(SetupError::Handshake(ErrorKind::Closed(format!(
                    "{reason} right after the TLS handshake: the listener rejects the client's certificate, or the broker is down"
                ))))
            }
            Err(kind) => Err(kind.into()),
        }
    }

    /// Makes a call fail with [`ErrorKind::Timeout`] when no byte was sent or received for so long. A large response
    /// on a slow link may take longer in total.
    pub fn set_silence_timeout(&mut self, time: Duration) {
        self.silence_timeout = Some(time);
    }

    /// Sends a request in the newest of `versions` that the broker has, and returns its response.
    ///
    /// # Errors
    /// [`Error`]
    pub async fn call<R: Request>(
        &mut self,
        versions: RangeInclusive<i16>,
        request: &R,
    ) -> Result<R::Response, Error> {
        let call = async {
            self.renew_login().await?;
            let version = self.version(R::KEY, &versions)?;
            let id = self.next_id();
            let frame = encode(id, &self.config.client_id, request, version)?;
            let response = self.exchange(id, &frame, self.config.response_bytes_max).await?;
            self.muted_until =
                mute::throttle_time(R::KEY, version, &response).map(|time| Instant::now() + time);
            decode(response, version)
        };
        call.await.map_err(|kind| kind.at(&self.address))
    }

    /// Returns whether Kafka has throttled the last request, and does not read the next one yet.
    pub fn is_muted(&self) -> bool {
        self.muted_until.is_some_and(|until| Instant::now() < until)
    }

    /// Returns the newest of the versions `ours` of an API that the broker has.
    ///
    /// # Errors
    /// [`ErrorKind::Unsupported`] if there is none.
    pub fn version(&self, key: ApiKey, ours: &RangeInclusive<i16>) -> Result<i16, ErrorKind> {
        let common = self.versions.get(&key.number()).and_then(|theirs| {
            let newest = *ours.end().min(theirs.end());
            (ours.contains(&newest) && theirs.contains(&newest)).then_some(newest)
        });
        common.ok_or(ErrorKind::Unsupported(key))
    }

    pub(crate) fn next_id(&mut self) -> i32 {
        self.correlation_id = self.correlation_id.checked_add(1).unwrap_or(0);
        self.correlation_id
    }

    /// Sends a frame, and returns the response without its length.
    pub(crate) async fn exchange(&mut self, id: i32, frame: &[u8], limit: usize) -> Result<Bytes, ErrorKind> {
        let silence = self.silence_timeout;
        for part in frame.chunks(WRITE_BYTES_MAX) {
            within(silence, self.stream.write_all(part)).await?;
        }
        within(silence, self.stream.flush()).await?;
        let sent_at = Instant::now();
        let claimed = within(silence, self.stream.read_i32()).await?;
        self.response_delay = sent_at.elapsed();
        let is_first = self.versions.is_empty();
        let length = match usize::try_from(claimed) {
            Ok(length) if (4..=limit).contains(&length) => length,
            _ if is_first => return Err(ErrorKind::Foreign(probe::identify(claimed.to_be_bytes()))),
            _ => {
                let text = format!("a response claims {claimed} bytes; receive.message.max.bytes is {limit}");
                return Err(ErrorKind::Protocol(text));
            }
        };
        let mut response = BUFFERS.take(length);
        let mut rest = (&mut self.stream).take(length as u64);
        while response.len() < length {
            if within(silence, rest.read_buf(&mut response)).await? == 0 {
                return Err(std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into());
            }
        }
        match response.starts_with(&id.to_be_bytes()) {
            true => Ok(BUFFERS.freeze(response)),
            false if is_first => Err(ErrorKind::Foreign(Foreign::Other)),
            false => Err(ErrorKind::Protocol(
                "a response has another request's correlation id".to_owned(),
            )),
        }
    }

    async fn negotiate(&mut self) -> Result<(), ErrorKind> {
        let request = ApiVersionsRequest {
            client_software_name: self.config.software_name.clone(),
            client_software_version: self.config.software_version.clone(),
        };
        // A broker before Kafka 2.4 rejects version 3, with a response in version 0.
        for version in [3, 0] {
            let id = self.next_id();
            let frame = encode(id, &self.config.client_id, &request, version)?;
            let response = self.exchange(id, &frame, SETUP_BYTES_MAX).await?;
            if response[4..].starts_with(&ErrorCode::UnsupportedVersion.code().to_be_bytes()) {
                continue;
            }
            let response: ApiVersionsResponse = decode(response, version)?;
            if response.error_code != 0 {
                let text = format!("ApiVersions was rejected with error {}", response.error_code);
                return Err(ErrorKind::Protocol(text));
            }
            let ranges = response.api_keys.iter();
            self.versions = ranges
                .map(|api| (api.api_key, api.min_version..=api.max_version))
                .collect();
            return Ok(());
        }
        Err(ErrorKind::Unsupported(ApiKey::ApiVersions))
    }

    /// Logs in again if the session is about to end (KIP-368).
    pub(crate) async fn renew_login(&mut self) -> Result<(), ErrorKind> {
        if self.login_due.is_some_and(|due| due <= Instant::now()) {
            self.log_in().await?;
        }
        Ok(())
    }

    pub(crate) fn sasl_version(&self) -> Result<i16, ErrorKind> {
        self.version(ApiKey::SaslAuthenticate, &(0..=2))
    }

    pub(crate) async fn log_in(&mut self) -> Result<(), ErrorKind> {
        let config = Arc::clone(&self.config);
        match (&config.service_login, &config.credentials) {
            (Some(login), _) => match self.authenticate(&login.credentials()).await {
                Err(ErrorKind::Login(reason)) => Err(login.note_failure(reason, Instant::now()).await),
                result => result.inspect(|()| login.note_success()),
            },
            (None, Some(credentials)) => self.authenticate(credentials).await,
            (None, None) => Ok(()),
        }
    }

    async fn authenticate(&mut self, credentials: &Credentials) -> Result<(), ErrorKind> {
        let config = Arc::clone(&self.config);
        let version = self.sasl_version()?;
        let (mut login, mut step) =
            Login::start(credentials, &config.client_id, version, &self.address.host).await?;
        // A login has at most three round trips.
        loop {
            match step {
                Step::Send(frame) => {
                    step = login.advance(
                        self.exchange(sasl::CORRELATION_ID, &frame, SETUP_BYTES_MAX)
                            .await?,
                    )?;
                }
                Step::Done(renew_after) => {
                    self.login_due = renew_after.and_then(|time| Instant::now().checked_add(time));
                    return Ok(());
                }
            }
        }
    }
}

/// Why a connection was not established.
enum SetupError {
    /// One side has rejected the other's certificate, or may have.
    Handshake(ErrorKind),
    Other(ErrorKind),
}

impl SetupError {
    fn into_kind(self) -> ErrorKind {
        match self {
            Self::Handshake(kind) | Self::Other(kind) => kind,
        }
    }
}

impl From<ErrorKind> for SetupError {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Tls(_) => Self::Handshake(kind),
            _ => Self::Other(kind),
        }
    }
}

/// Finds out whether a handshake with `broker` succeeds, while those with other brokers fail.
async fn try_handshake(broker: Address, config: Arc<Config>, handshakes: Arc<Handshakes>) {
    if let Ok(Ok(_)) = timeout(config.timeout, Connection::establish(&broker, &config)).await {
        handshakes.note_success(&broker);
    }
}

/// Waits for one read or write, without a limit if `time` is `None`.
async fn within<T>(
    time: Option<Duration>,
    io: impl Future<Output = std::io::Result<T>>,
) -> Result<T, ErrorKind> {
    Ok(match time {
        Some(time) => timeout(time, io).await.map_err(|_| ErrorKind::Timeout)??,
        None => io.await?,
    })
}

/// Connects to the address of the host that accepts first.
pub(crate) async fn dial(address: &Address, config: &Config) -> Result<TcpStream, ErrorKind> {
    let found = tokio::net::lookup_host((address.host.as_str(), address.port)).await;
    let found = found.map_err(|_| ErrorKind::Unreachable("the host name cannot be resolved".to_owned()))?;
    let is_wanted =
        |one: &SocketAddr| config.family == Family::Any || one.is_ipv4() == (config.family == Family::V4);
    let limit = config.connect_timeout.min(config.timeout);
    let connect = |one: SocketAddr| async move {
        match timeout(limit, TcpStream::connect(one)).await {
            Ok(connected) => connected.map_err(|error| reason(&error)),
            Err(_) => Err(format!("no answer within {} s", limit.as_secs_f32())),
        }
    };
    let attempts = found.filter(is_wanted).map(connect).collect();
    let stream = first_success(attempts, NEXT_ADDRESS_AFTER).await.map_err(|why| {
        ErrorKind::Unreachable(
            why.unwrap_or_else(|| "the host name has no address of the configured family".to_owned()),
        )
    })?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// A stream that is ready for the first request.
struct Secured {
    stream: Box<dyn Stream>,
    /// Whether the listener may still reject the client's certificate. In TLS 1.3 it does so after the client's
    /// part of the handshake, with an alert or only by closing the connection.
    awaits_verdict: bool,
}

async fn secure(stream: TcpStream, address: &Address, config: &Config) -> Result<Secured, ErrorKind> {
    let Some(tls) = &config.tls else {
        return Ok(Secured {
            stream: Box::new(stream),
            awaits_verdict: false,
        });
    };
    let name = ServerName::try_from(address.host.clone())
        .map_err(|_| ErrorKind::Tls("the host is no name that a certificate can have".to_owned()))?;
    let rustls = tls.rustls();
    let has_certificate = rustls.client_auth_cert_resolver.has_certs();
    match TlsConnector::from(rustls).connect(name, stream).await {
        Ok(stream) => Ok(Secured {
            awaits_verdict: has_certificate
                && stream.get_ref().1.protocol_version() == Some(ProtocolVersion::TLSv1_3),
            stream: Box::new(stream),
        }),
        Err(error) => Err(match probe::without_tls(&error, address, config).await {
            Some(foreign) => ErrorKind::Foreign(foreign),
            None => error.into(),
        }),
    }
}

pub(crate) fn encode<R: Request>(
    id: i32,
    client_id: &str,
    request: &R,
    version: i16,
) -> Result<Bytes, ErrorKind> {
    match encode_request(id, Some(client_id), request, version) {
        Ok(frame) => Ok(frame.to_bytes()),
        Err(error) => Err(ErrorKind::Protocol(format!(
            "the request cannot be sent: {error}"
        ))),
    }
}

pub(crate) fn decode<T: Message>(frame: Bytes, version: i16) -> Result<T, ErrorKind> {
    match decode_response(frame, version) {
        Ok((_, response)) => Ok(response),
        Err(error) => Err(ErrorKind::Protocol(format!("the response is malformed: {error}"))),
    }
}
