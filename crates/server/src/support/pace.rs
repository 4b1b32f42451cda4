//! Lets long work on a blocking thread share its core with the threads that clients wait for.
//!
//! The kernel may let a busy thread finish its time slice of some milliseconds before one that has just woken gets the
//! core, and an acknowledgement takes several wake-ups. A lower priority would starve the work on a busy broker, even
//! while it holds a lock.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// The time for which long work keeps its core.
const TURN: Duration = Duration::from_micros(100);

thread_local! {
    static TURN_END: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Yields the core if this thread's turn is over. Call it often, and never under the engine's lock.
pub(crate) fn make_way() {
    let now = Instant::now();
    if TURN_END.get().is_none_or(|end| end <= now) {
        std::thread::yield_now();
        // On a core that is always wanted, the work still gets half of the time.
        let waited = now.elapsed();
        TURN_END.set(Some(now + waited + waited.max(TURN)));
    }
}

/// Calls [`make_way`] between the items of an iterator.
pub(crate) fn paced<T>(items: impl IntoIterator<Item = T>) -> impl Iterator<Item = T> {
    items.into_iter().zip(1_usize..).map(|(item, count)| {
        // Reading the clock costs as much as a small item.
        if count.is_multiple_of(32) {
            make_way();
        }
        item
    })
}
