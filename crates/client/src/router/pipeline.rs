//! One connection to one broker that carries many Produce requests at a time, in the order in which they were sent.

use std::ops::RangeInclusive;
use std::time::Duration;

use anabranch_wire::api::ApiKey;
use anabranch_wire::frame::encode_request;
use anabranch_wire::msg::{ProduceRequest, ProduceResponse};
use bytes::Bytes;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader, BufWriter, split,
};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use super::{FailedCall, Limit, Router, TIMEOUT, Target, unsent};
use crate::connection::decode;
use crate::{Connection, Error, ErrorKind};

/// Small requests are gathered into writes of this size.
const BUFFER_BYTES: usize = 64 << 10;

type Respond = oneshot::Sender<Result<ProduceResponse, FailedCall>>;

/// A request for a [`Pipeline`].
pub struct Produce {
    /// Its `acks` must not be 0.
    pub request: ProduceRequest,
    /// The client id in its header.
    pub client_id: Option<String>,
    /// The time for its response, from the response before it and the end of that one's throttle time.
    pub timeout: Duration,
    /// Released when the request has been written. Nothing else bounds the queue.
    pub memory: Option<OwnedSemaphorePermit>,
}

/// A request whose response is owed.
struct Sent {
    id: i32,
    timeout: Duration,
    respond: Respond,
}

/// A connection for Produce requests. It never connects again, so no request overtakes one that has failed with it.
/// When it is dropped, the requests that it has accepted are still sent.
pub struct Pipeline(UnboundedSender<(Produce, Respond)>, AbortHandle);

impl Pipeline {
    /// Queues a request. The receiver gets no value if the connection had ended, and the request was then not sent.
    pub fn send(&self, produce: Produce) -> oneshot::Receiver<Result<ProduceResponse, FailedCall>> {
        let (respond, response) = oneshot::channel();
        let _ = self.0.send((produce, respond));
        response
    }

    /// Closes the connection at once. The receivers of its open requests get no value, whether those were sent or not.
    pub fn close(&self) {
        self.1.abort();
    }

    /// Returns whether the connection has ended.
    pub fn has_ended(&self) -> bool {
        self.0.is_closed()
    }
}

impl Router {
    /// Starts a connection to a broker, outside the pool. It uses the newest of `versions` that the broker has.
    pub fn pipeline(&self, broker: i32, versions: RangeInclusive<i16>) -> Pipeline {
        let (router, (sender, mut queue)) = (self.named(&self.config.client_id), unbounded_channel());
        let task = tokio::spawn(async move {
            if let Err(error) = router.carry(broker, &versions, &mut queue).await {
                queue.close();
                while let Some((_, respond)) = queue.recv().await {
                    let _ = respond.send(Err(unsent(error.clone())));
                }
            }
        });
        Pipeline(sender, task.abort_handle())
    }

    async fn carry(
        &self,
        broker: i32,
        versions: &RangeInclusive<i16>,
        queue: &mut UnboundedReceiver<(Produce, Respond)>,
    ) -> Result<(), Error> {
        let address = self.resolve(Target::Broker(broker), Limit::LOOKUP).await?;
        let at = |kind: ErrorKind| kind.at(&address);
        let opened = timeout(TIMEOUT, Box::pin(Connection::open(&address, &self.config))).await;
        let mut connection = opened.map_err(|_| at(ErrorKind::Timeout))??;
        let version = connection.version(ApiKey::Produce, versions).map_err(at)?;
        let mut next = queue.recv().await;
        while let Some(first) = next {
            connection.set_silence_timeout(first.0.timeout);
            connection.renew_login().await.map_err(at)?;
            next = session(&mut connection, version, first, queue).await?;
        }
        Ok(())
    }
}

/// Exchanges requests until the login must be renewed, and returns the first request that has to wait for that.
async fn session(
    connection: &mut Connection,
    version: i16,
    first: (Produce, Respond),
    queue: &mut UnboundedReceiver<(Produce, Respond)>,
) -> Result<Option<(Produce, Respond)>, Error> {
    let (login_due, limit) = (connection.login_due, connection.config.response_bytes_max);
    let ((reader, writer), (owe, mut owed)) = (split(&mut connection.stream), unbounded_channel());
    let requests = async {
        // The end of `owe` ends the reader.
        let (owe, mut writer) = (owe, BufWriter::with_capacity(BUFFER_BYTES, writer));
        let (mut next, mut id) = (Some(first), 0);
        while let Some((produce, respond)) = next.take() {
            id = id % i32::MAX + 1;
            let frame = encode_request(id, produce.client_id.as_deref(), &produce.request, version)
                .map_err(|error| ErrorKind::Protocol(format!("the request cannot be sent: {error}")))?;
            let timeout = produce.timeout;
            let _ = owe.send(Sent { id, timeout, respond });
            for piece in frame.iter() {
                writer.write_all(piece).await?;
            }
            drop((frame, produce));
            if queue.is_empty() {
                writer.flush().await?;
            }
            next = queue.recv().await;
            if login_due.is_some_and(|due| due <= Instant::now()) {
                break;
            }
        }
        writer.flush().await?;
        Ok(next)
    };
    let mut front = None;
    let responses = read_responses(BufReader::new(reader), version, limit, &mut front, &mut owed);
    let error = match tokio::try_join!(responses, requests) {
        Ok(((), next)) => return Ok(next),
        Err(kind) => kind.at(&connection.address),
    };
    // A caller that hears of the failure must find the connection ended.
    queue.close();
    for sent in front
        .into_iter()
        .chain(std::iter::from_fn(|| owed.try_recv().ok()))
    {
        let (error, was_sent) = (error.clone(), true);
        let _ = sent.respond.send(Err(FailedCall { error, was_sent }));
    }
    Err(error)
}

/// Passes each response to its request. `front` has the request whose response is being read.
async fn read_responses(
    mut reader: impl AsyncBufRead + Unpin,
    version: i16,
    limit: usize,
    front: &mut Option<Sent>,
    owed: &mut UnboundedReceiver<Sent>,
) -> Result<(), ErrorKind> {
    let mut throttle = Duration::ZERO;
    loop {
        *front = tokio::select! {
            biased;
            sent = owed.recv() => sent,
            // An idle connection that has ended must not get the next request.
            _ = reader.fill_buf() => Some(owed.try_recv().map_err(|_| closed())?),
        };
        let Some(sent) = front.as_ref() else { return Ok(()) };
        let frame = timeout(sent.timeout + throttle, read_frame(&mut reader, limit)).await;
        let frame = frame.map_err(|_| ErrorKind::Timeout)??;
        if !frame.starts_with(&sent.id.to_be_bytes()) {
            let text = "a response has another request's correlation id";
            return Err(ErrorKind::Protocol(text.to_owned()));
        }
        let response: ProduceResponse = decode(frame, version)?;
        throttle = Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0));
        if let Some(sent) = front.take() {
            let _ = sent.respond.send(Ok(response));
        }
    }
}

async fn read_frame(reader: &mut (impl AsyncRead + Unpin), limit: usize) -> Result<Bytes, ErrorKind> {
    let length = reader.read_u32().await? as usize;
    if length > limit {
        let text = format!("a response claims {length} bytes; receive.message.max.bytes is {limit}");
        return Err(ErrorKind::Protocol(text));
    }
    let mut frame = Vec::with_capacity(length.min(BUFFER_BYTES));
    if reader.take(length as u64).read_to_end(&mut frame).await? < length {
        return Err(closed());
    }
    Ok(frame.into())
}

fn closed() -> ErrorKind {
    std::io::Error::from(std::io::ErrorKind::UnexpectedEof).into()
}
