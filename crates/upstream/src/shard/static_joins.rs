//! The order in which the joins of a static member have arrived.
//!
//! A client that loses its connection joins again, while its first JoinGroup may still wait here for its topics or its
//! group. If that one took effect last, it would fence the member, which is fatal to clients.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use crate::lock;

/// The latest join that waits, by group and instance id.
#[derive(Default)]
pub(super) struct StaticJoins(Mutex<BTreeMap<(String, String), Weak<AtomicBool>>>);

/// A join that has arrived, and has not taken effect yet.
pub struct StaticJoin(Arc<AtomicBool>);

impl StaticJoins {
    pub(super) fn arrive(&self, group: &str, instance: &str) -> StaticJoin {
        let join = Arc::new(AtomicBool::new(false));
        let mut waiting = lock(&self.0);
        waiting.retain(|_, earlier| earlier.strong_count() > 0);
        let earlier = waiting.insert((group.to_owned(), instance.to_owned()), Arc::downgrade(&join));
        if let Some(earlier) = earlier.and_then(|earlier| earlier.upgrade()) {
            earlier.store(true, Ordering::Relaxed);
        }
        StaticJoin(join)
    }
}

impl StaticJoin {
    /// Returns whether a later join has the same group and instance id.
    pub fn is_superseded(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_join_of_the_same_instance_supersedes_one_and_nothing_is_kept() {
        let joins = StaticJoins::default();
        let waiting =
            [("g", "a"), ("g", "b"), ("h", "a"), ("g", "a")].map(|(group, id)| joins.arrive(group, id));
        assert_eq!(
            waiting.each_ref().map(StaticJoin::is_superseded),
            [true, false, false, false]
        );
        drop(waiting);
        let _last = joins.arrive("g", "c");
        assert_eq!(lock(&joins.0).len(), 1);
    }
}
