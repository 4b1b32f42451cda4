//! The one way from this crate to the world: requests, time and tasks.
//!
//! Every part holds a [`Cluster`](crate::cluster::Cluster), and the cluster has a [`Runtime`]. That is tokio
//! with sockets, or the simulator's [`Kafka`]. So the simulator runs the same types as a node.

use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anabranch_wire::ErrorCode;
use anabranch_wire::api::ApiKey;
use anabranch_wire::prim::{Message, Reader, Request, Writer};
use bytes::{Buf, Bytes};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::Failure;

/// A boxed future.
pub type Task<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A model of a cluster of one broker, with the clocks and the executor of the node that uses it.
pub trait Kafka: Send + Sync {
    /// Sends the body of a request once, and returns the body of the response.
    fn call(&self, key: ApiKey, version: i16, body: Bytes) -> Task<Result<Bytes, Failure>>;
    /// Reads the monotonic clock and the wall clock.
    fn now(&self) -> (Instant, SystemTime);
    /// Waits until a moment.
    fn wait_until(&self, deadline: Instant) -> Task<()>;
    /// Starts a task.
    fn spawn(&self, task: Task<()>);
    /// Returns the rule that the node is to break.
    fn mutant(&self) -> Option<Mutant>;
}

/// A rule that is broken on purpose, to test the simulator's oracles. Only a model [`Kafka`] can ask for one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    /// The writer does not see what lies between two of its records.
    GapUnread,
    /// An owner responds without a lease.
    NoLease,
    /// A successor does not wait for the former owner's lease to end.
    LeaseNotAwaited,
    /// A successor takes a log without a leader for empty.
    UnknownEndIsZero,
    /// Members stay although their group's lock cannot be confirmed.
    LapseIgnored,
    /// Kafka gets the position of a split's fastest slice.
    HighestMirrored,
    /// Kafka gets the offset that lag monitors see, which rests on a guess.
    GuessMirrored,
    /// Kafka gets no commit that changes no offset.
    RenewalNotMirrored,
    /// A group stays locked until Kafka accepts its last commit.
    LockNeverEnds,
    /// A new leader's log is not checked against the cache.
    UncleanCache,
    /// Members of the consumer protocol leave Kafka's group while they still own partitions.
    TakenUnrevoked,
    /// A group is given back before its members have revoked their partitions.
    ReleasedUnrevoked,
    /// A shard serves a group until the directory shows that it has left.
    ServedWhileLeaving,
    /// A shard reports an arrival before its journal has it.
    ArrivalNotDurable,
    /// Every commit without an epoch is a tool's.
    MemberTakenForTool,
    /// A change of settings is written although a later request has asked for the same setting.
    OvertakenChangeWritten,
    /// A request that repeats a stored setting succeeds without a write.
    RepetitionNotWritten,
}

/// Time and tasks. The default is tokio's.
#[derive(Clone, Default)]
pub(crate) struct Runtime(pub(crate) Option<Arc<dyn Kafka>>);

impl Runtime {
    pub(crate) fn now(&self) -> Instant {
        self.0.as_ref().map_or_else(Instant::now, |model| model.now().0)
    }

    pub(crate) fn wall(&self) -> SystemTime {
        self.0
            .as_ref()
            .map_or_else(SystemTime::now, |model| model.now().1)
    }

    /// Returns the wall clock in milliseconds since 1970.
    pub(crate) fn wall_ms(&self) -> i64 {
        let elapsed = self.wall().duration_since(SystemTime::UNIX_EPOCH);
        elapsed.unwrap_or_default().as_millis() as i64
    }

    pub(crate) fn breaks(&self, rule: Mutant) -> bool {
        self.0.as_ref().is_some_and(|model| model.mutant() == Some(rule))
    }

    pub(crate) async fn wait_until(&self, deadline: Instant) {
        match &self.0 {
            Some(model) => model.wait_until(deadline).await,
            None => tokio::time::sleep_until(deadline).await,
        }
    }

    pub(crate) async fn wait(&self, time: Duration) {
        self.wait_until(self.now() + time).await;
    }

    /// Returns `None` if the work takes longer than `time`.
    pub(crate) async fn within<T>(&self, time: Duration, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            value = work => Some(value),
            () = self.wait(time) => None,
        }
    }

    /// Starts a task that runs to its end.
    pub(crate) fn detach(&self, task: impl Future<Output: Send> + Send + 'static) {
        let task = Box::pin(async { drop(task.await) });
        match &self.0 {
            Some(model) => model.spawn(task),
            None => drop(tokio::spawn(task)),
        }
    }

    /// Starts a task that ends when the receiver is dropped. The receiver gets an error if the task panics.
    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        task: impl Future<Output = T> + Send + 'static,
    ) -> oneshot::Receiver<T> {
        let ((mut sender, receiver), task) = (oneshot::channel(), Box::pin(task));
        self.detach(async move {
            unless(sender.closed(), task)
                .await
                .map(|value| sender.send(value))
        });
        receiver
    }
}

/// Returns `None` if `end` comes before the work is done. Polls in a fixed order, as the simulator needs.
pub(crate) async fn unless<T>(end: impl Future, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        _ = end => None,
        value = work => Some(value),
    }
}

/// Sends a request to a model.
pub(crate) async fn call<R: Request>(
    model: &dyn Kafka,
    version: i16,
    request: &R,
) -> Result<R::Response, Failure> {
    const INVALID: Failure = Failure::Rejected(ErrorCode::InvalidRequest);
    let mut writer = Writer::new();
    request.encode(&mut writer, version).or(Err(INVALID))?;
    let mut body = writer.finish();
    let response = model
        .call(R::KEY, version, body.copy_to_bytes(body.len()))
        .await?;
    Message::decode(&mut Reader::new(response), version).or(Err(INVALID))
}
