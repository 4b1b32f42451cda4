//! For how long a group without members has had some, from the joins and leaves in its history.

use super::{Event, EventKind, History};
use crate::codec::Decoder;

/// A stay continues if a member joins within this time after the last has left. Kubernetes restarts a crashing pod
/// after five minutes at most.
const GAP_MS_MAX: u64 = 600_000;

impl History {
    /// Returns the longest time for which members have stayed, in milliseconds. Returns `None` if members are still
    /// there, none has ever been, or the history lacks the beginning of a stay.
    pub fn longest_stay_ms(&self) -> Option<u64> {
        if self.is_truncated() {
            return None;
        }
        let mut longest_ms = None;
        // Backwards: the members whose join is still to come, and the end and the earliest join of their stay.
        let mut members = 0_usize;
        let mut ended_ms = None;
        let mut began_ms: Option<i64> = None;
        for event in self.events.iter().rev() {
            match event.kind {
                EventKind::Leave => {
                    let is_gap = began_ms.is_none_or(|began_ms| began_ms.abs_diff(event.at_ms) > GAP_MS_MAX);
                    if members == 0 && is_gap {
                        ended_ms = Some(event.at_ms);
                    }
                    members += 1;
                }
                EventKind::Join => {
                    // A member that changes its protocol may join twice.
                    members = members.saturating_sub(1);
                    began_ms = Some(event.at_ms);
                    longest_ms = longest_ms.max(Some(ended_ms?.abs_diff(event.at_ms)));
                }
                _ => {}
            }
        }
        longest_ms.filter(|_| members == 0)
    }

    /// Returns whether a member has ever left, as far as the history goes back.
    pub fn has_leave(&self) -> bool {
        self.contains(EventKind::Leave)
    }

    /// Returns whether an event of this kind and text has followed the last leave.
    pub fn has_after_last_leave(&self, kind: EventKind, text: &str) -> bool {
        let newest_first = self.events.iter().rev();
        newest_first
            .take_while(|stored| stored.kind != EventKind::Leave)
            .filter(|stored| stored.kind == kind)
            .any(|stored| {
                Event::get(&mut Decoder::new(&stored.encoded)).is_ok_and(|event| event.text == text)
            })
    }
}

#[cfg(test)]
mod tests {
    use super::EventKind::{Join, Leave, Release, Takeover};
    use super::*;

    const MINUTE_MS: i64 = 60_000;

    fn history(events: &[(EventKind, i64)]) -> History {
        let mut history = History::default();
        for (kind, minute) in events {
            let event = Event {
                at_ms: minute * MINUTE_MS,
                ..Event::new(*kind, "text")
            };
            history.append(history.next_id(), &event);
        }
        history
    }

    #[test]
    fn a_stay_lasts_through_deploys_and_crashes_but_not_through_long_pauses() {
        let cases: [(&str, &[_], Option<i64>); 9] = [
            ("a job", &[(Join, 5), (Leave, 7)], Some(2)),
            (
                "an hourly job",
                &[(Join, 0), (Leave, 3), (Join, 60), (Leave, 62)],
                Some(3),
            ),
            (
                "a rolling deploy",
                &[(Join, 0), (Join, 50), (Leave, 51), (Leave, 90)],
                Some(90),
            ),
            (
                "a brief second member",
                &[
                    (Join, 0),
                    (Join, 1),
                    (Leave, 2),
                    (Join, 50),
                    (Leave, 51),
                    (Leave, 90),
                ],
                Some(90),
            ),
            (
                "a crash loop",
                &[
                    (Join, 0),
                    (Leave, 1),
                    (Join, 6),
                    (Leave, 7),
                    (Join, 12),
                    (Leave, 13),
                ],
                Some(13),
            ),
            (
                "a failed start after an outage",
                &[(Join, 0), (Leave, 500), (Join, 600), (Leave, 600)],
                Some(500),
            ),
            (
                "a member that is still there",
                &[(Join, 0), (Leave, 1), (Join, 2)],
                None,
            ),
            (
                "a history that begins late",
                &[(Takeover, 0), (Join, 1), (Leave, 2), (Leave, 3)],
                None,
            ),
            ("no member", &[(Takeover, 0)], None),
        ];
        for (name, events, minutes) in cases {
            let expected = minutes.map(|minutes| (minutes * MINUTE_MS).unsigned_abs());
            assert_eq!(history(events).longest_stay_ms(), expected, "{name}");
        }
    }

    #[test]
    fn a_shortened_history_may_have_lost_a_long_stay() {
        let mut history = history(&[(Join, 0), (Leave, 500), (Join, 600), (Leave, 601)]);
        history.trim(history.bytes() * 3 / 5);
        assert_eq!(history.events().count(), 2);
        assert_eq!(history.longest_stay_ms(), None);
    }

    #[test]
    fn a_later_leave_outdates_an_event() {
        let has = |events, text| history(events).has_after_last_leave(Release, text);
        assert!(has(&[(Leave, 0), (Release, 1), (Takeover, 2)], "text"));
        assert!(!has(&[(Leave, 0), (Release, 1)], "another text"));
        assert!(!has(&[(Release, 0), (Leave, 1)], "text"));
    }
}
