//! Deadlines for futures and conditions. Each is a [`Wait`], so it is measured and explains its timeout.

use std::panic::Location;
use std::path::Path;
use std::time::Duration;

use anabranch_testkit::{SHORT_TIMEOUT, Wait};

/// The most lines of a statement that describe a wait.
const QUOTED_LINES_MAX: usize = 12;

/// Awaits a future, and fails the test at the deadline of `wait`.
pub fn bounded<T>(wait: Wait, future: impl Future<Output = T>) -> impl Future<Output = T> {
    // Otherwise each nested wait multiplies the size of the test's future, until the stack overflows.
    let future = Box::pin(future);
    async move {
        let result = tokio::time::timeout(wait.remaining(), future).await;
        result.unwrap_or_else(|_| wait.fail())
    }
}

/// Waits for what must happen.
#[track_caller]
pub fn soon<T>(future: impl Future<Output = T>) -> impl Future<Output = T> {
    bounded(Wait::begin(calling_statement()), future)
}

/// Waits for what must happen without the help of a timer of the product: see [`SHORT_TIMEOUT`].
#[track_caller]
pub fn promptly<T>(future: impl Future<Output = T>) -> impl Future<Output = T> {
    bounded(Wait::begin(calling_statement()).within(SHORT_TIMEOUT), future)
}

/// Waits until a condition holds.
#[track_caller]
pub fn until(mut is_so: impl AsyncFnMut() -> bool) -> impl Future<Output = ()> {
    soon(async move {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
}

/// Remembers a response for the message of a timeout, unless a spawned task such as a proxy has received it.
pub(super) fn observe(describe: impl Fn() -> String + 'static) {
    if tokio::task::try_id().is_none() {
        anabranch_testkit::observe(describe);
    }
}

/// Returns the caller's line of source, with the lines that are indented below it.
#[track_caller]
fn calling_statement() -> String {
    let caller = Location::caller();
    let workspace = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let source = std::fs::read_to_string(workspace.join(caller.file())).unwrap_or_default();
    let mut lines = source.lines().skip(caller.line() as usize - 1);
    let Some(first) = lines.next() else {
        return "the statement there".to_owned();
    };
    let indentation = |line: &str| line.len() - line.trim_start().len();
    let body = lines.take_while(|line| indentation(line) > indentation(first));
    let quoted = std::iter::once(first).chain(body).take(QUOTED_LINES_MAX);
    format!("`{}`", Vec::from_iter(quoted.map(str::trim)).join(" "))
}
