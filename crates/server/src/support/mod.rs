//! Small tools that know nothing of the broker: memory permits, clocks, waits for durability and for the shutdown, text files.

pub(crate) mod budget;
pub(crate) mod clock;
pub(crate) mod durable;
pub(crate) mod log_limit;
pub(crate) mod shutdown;
pub(crate) mod text;

/// A future that a trait object returns, or that must be compiled in this crate.
///
/// The body of an `async fn` is compiled in the crate that polls it, with every task that it spawns. So the large public
/// ones await a boxed future from a function that is never inlined. Otherwise each program and test would compile much of
/// the server again, at its own level of optimisation.
pub(crate) type BoxFuture<'a, T> = std::pin::Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Runs what may block where it harms nobody. A panic is logged; one under the broker's lock ends the broker as well.
pub(crate) async fn on_thread<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let result = tokio::task::spawn_blocking(work).await;
    if let Err(error) = &result
        && error.is_panic()
    {
        tracing::error!(%error, "a background task of the broker has failed");
    }
    result.ok()
}
