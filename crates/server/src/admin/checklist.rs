//! The safety checklist: what an application must fulfil before `anabranch group enable` splits its group.
//!
//! `advise`, `group enable` and the console show this list, and a test keeps `docs/safety.md` in step with it. It covers
//! what the broker cannot detect, and every guess that an enabled group goes without.

use anabranch_core::ordering::OrderBy;

/// One item of the checklist.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChecklistItem {
    /// Completes "the application ...".
    pub requirement: &'static str,
    /// The opposite. Completes "a split gives wrong results in an application that ...".
    pub violation: &'static str,
}

/// The checklist for `elastic.order=key`. The manual refers to its items by their numbers, from 1.
pub const ITEMS: &[ChecklistItem] = &[
    ChecklistItem {
        requirement: "needs the order of each key, by its bytes, and none across keys: no constraints between rows, no event-time deadlines",
        violation: "needs order across different keys of one partition, as for constraints between rows, event-time deadlines, or an entity whose keys differ in their bytes",
    },
    ChecklistItem {
        requirement: "finishes or drops its queued records, and commits, when a partition is revoked",
        violation: "still has queued or uncommitted records after a revocation",
    },
    ChecklistItem {
        requirement: "does not identify records by their offsets, or use offsets as versions",
        violation: "uses offsets as a record's identity or version",
    },
    ChecklistItem {
        requirement: "does not skip a record because it has seen a higher offset",
        violation: "skips whatever is below the highest offset that it has seen or stored",
    },
    ChecklistItem {
        requirement: "keeps no state per partition, and no table of all keys of a compacted topic",
        violation: "keeps state per partition, or a table of all keys of a compacted topic",
    },
    ChecklistItem {
        requirement: "does not stop at an end offset that it has looked up",
        violation: "stops at an end offset that it has looked up",
    },
    ChecklistItem {
        requirement: "commits across gaps in offsets",
        violation: "commits an offset only after it has seen every lower one",
    },
    ChecklistItem {
        requirement: "starts at the group's committed offsets, and stores none of its own",
        violation: "stores its own offsets, or seeks when it is assigned a partition",
    },
    ChecklistItem {
        requirement: "does not rely on pause() to last through a rebalance",
        violation: "relies on pause() to last through a rebalance",
    },
    ChecklistItem {
        requirement: "does not join records of several topics in memory",
        violation: "joins records of several topics in memory",
    },
    ChecklistItem {
        requirement: "uses a supported client library, or one that holds offsets in 64-bit integers",
        violation: "uses an unsupported client library that does not hold offsets in 64-bit integers",
    },
    ChecklistItem {
        requirement: "tolerates several members working at once, and so does everything that it calls",
        violation: "loses updates, deadlocks or exceeds a limit of what it calls when several members work at once",
    },
    ChecklistItem {
        requirement: "does not need the records of aborted or open transactions, which a slice lacks even under read_uncommitted",
        violation: "needs the records of aborted or open transactions, which it reads with read_uncommitted",
    },
];

/// Returns the requirement of the first item, which is about order, for a group with these ordering keys.
pub fn first_item(is_unordered: bool, order_by: &OrderBy) -> &'static str {
    if !order_by.is_empty() {
        "needs only the order of its ordering key, and none across its values. The order of the record key no longer \
         holds, also if a key gets another value later, as when it changes its tenant"
    } else if is_unordered {
        "needs no order at all, and may process records of one key at the same time"
    } else {
        ITEMS[0].requirement
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_manual_has_every_item_in_order_with_an_example_and_a_remedy() {
        let page = include_str!("../../../../docs/safety.md");
        let (_, below) = page.split_once("\n## The checklist\n").unwrap();
        let section = below.lines().take_while(|line| !line.starts_with("## "));
        // The first row of the table is its heading.
        let rows = Vec::from_iter(section.filter_map(|line| line.strip_prefix("| ")).skip(1));
        assert_eq!(rows.len(), ITEMS.len(), "{rows:#?}");
        for (at, (row, item)) in rows.iter().zip(ITEMS).enumerate() {
            let begin = format!("{} | {} | ", at + 1, item.requirement);
            let rest = row.strip_prefix(&begin).and_then(|rest| rest.strip_suffix(" |"));
            let cells = rest.and_then(|rest| rest.split_once(" | "));
            assert!(
                cells.is_some_and(|(example, remedy)| !example.is_empty() && !remedy.is_empty()),
                "docs/safety.md lacks the row `| {begin}EXAMPLE | REMEDY |`"
            );
        }
    }
}
