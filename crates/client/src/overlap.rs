//! Tries alternatives in overlap, so that a silent one costs a short delay and a slow one can still win (RFC 8305).

use std::time::Duration;

use tokio::task::JoinSet;

/// Starts each attempt when the one before has failed or has run for `delay`, and returns the first success. The
/// error is the last failure; `None` without attempts.
pub(crate) async fn first_success<T: Send + 'static, E: Send + 'static>(
    attempts: Vec<impl Future<Output = Result<T, E>> + Send + 'static>,
    delay: Duration,
) -> Result<T, Option<E>> {
    let mut waiting = attempts.into_iter();
    let mut running = JoinSet::new();
    let mut failure = None;
    loop {
        if let Some(attempt) = waiting.next() {
            running.spawn(attempt);
        }
        tokio::select! {
            ended = running.join_next() => match ended {
                Some(Ok(Ok(value))) => return Ok(value),
                Some(Ok(Err(error))) => failure = Some(error),
                // The runtime is shutting down.
                Some(Err(_)) => {}
                None => return Err(failure),
            },
            () = tokio::time::sleep(delay), if waiting.len() > 0 => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    /// Each attempt has its duration in milliseconds and its result.
    async fn race(attempts: &[(u64, Result<u8, u8>)], delay_ms: u64) -> Result<u8, Option<u8>> {
        let attempt = |&(ms, result): &(u64, Result<u8, u8>)| async move {
            tokio::time::sleep(Duration::from_millis(ms)).await;
            result
        };
        first_success(
            attempts.iter().map(attempt).collect(),
            Duration::from_millis(delay_ms),
        )
        .await
    }

    #[tokio::test]
    async fn a_silent_attempt_is_overtaken_and_a_slow_one_is_awaited() {
        assert_eq!(race(&[(HOUR_MS, Ok(1)), (0, Ok(2))], 1).await, Ok(2));
        assert_eq!(race(&[(20, Ok(1)), (HOUR_MS, Ok(2))], 1).await, Ok(1));
        assert_eq!(race(&[(0, Err(1)), (0, Err(2))], HOUR_MS).await, Err(Some(2)));
        assert_eq!(race(&[], 1).await, Err(None));
    }
}
