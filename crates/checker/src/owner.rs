//! Checks that only one member at a time processes a key.

/// One member's processing of one record. Times are microseconds on one clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Work {
    /// The member's id.
    pub member: u64,
    /// The record's sequence number within its key.
    pub seq: u64,
    /// When the processing began.
    pub start_us: u64,
    /// When it ended. Another member may begin at this very time.
    pub done_us: u64,
}

impl Work {
    /// Returns work that lasts until [`KeyOwner::release`], for callers that check a run while it happens and have
    /// no clock. Do not mix it with timed work on the same key.
    pub fn until_released(member: u64, seq: u64) -> Work {
        Work {
            member,
            seq,
            start_us: 0,
            done_us: u64::MAX,
        }
    }
}

/// Tracks the work on one key that ends last. Its member owns the key until then.
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyOwner(Option<Work>);

impl KeyOwner {
    /// Records that `work` begins; calls must come in the order of `start_us`. Returns the owner's work if the
    /// owner is another member and has not finished, and `None` otherwise.
    pub fn begin(&mut self, work: Work) -> Option<Work> {
        let overlapped = self
            .0
            .filter(|owner| owner.member != work.member && work.start_us < owner.done_us);
        if self.0.is_none_or(|owner| owner.done_us <= work.done_us) {
            self.0 = Some(work);
        }
        overlapped
    }

    /// Ends the ownership of `member`. Does nothing if another member owns the key.
    pub fn release(&mut self, member: u64) {
        self.0.take_if(|owner| owner.member == member);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn work(member: u64, start_us: u64, done_us: u64) -> Work {
        Work {
            member,
            seq: 0,
            start_us,
            done_us,
        }
    }

    fn overlaps<const N: usize>(all: [Work; N]) -> [Option<Work>; N] {
        let mut owner = KeyOwner::default();
        all.map(|work| owner.begin(work))
    }

    #[test]
    fn another_member_may_begin_when_the_work_ends_and_not_before() {
        let first = work(1, 0, 10);
        assert_eq!(overlaps([first, work(2, 10, 20)]), [None, None]);
        assert_eq!(overlaps([first, work(2, 9, 20)]), [None, Some(first)]);
    }

    #[test]
    fn a_member_does_not_overlap_itself() {
        assert_eq!(
            overlaps([work(1, 0, 10), work(1, 0, 10), work(1, 5, 20)]),
            [None; 3]
        );
    }

    #[test]
    fn the_work_that_ends_last_counts_and_not_the_one_that_began_last() {
        let long = work(1, 0, 100);
        assert_eq!(overlaps([long, work(1, 20, 30), work(2, 50, 60)])[2], Some(long));
    }

    #[test]
    fn work_without_a_clock_lasts_until_its_own_member_releases_it() {
        let [one, two] = [1, 2].map(|member| Work::until_released(member, 0));
        let mut owner = KeyOwner::default();
        assert_eq!(owner.begin(one), None);
        owner.release(1);
        assert_eq!(owner.begin(two), None);
        owner.release(1);
        assert_eq!(owner.begin(one), Some(two));
    }
}
