use super::*;
use std::collections::BTreeSet;

#[test]
fn rows_are_complete_and_unique() {
    let names: BTreeSet<_> = ALL.iter().map(|limit| limit.name).collect();
    assert_eq!(names.len(), ALL.len());
    for limit in ALL {
        assert!(limit.default > 0, "{}", limit.name);
        assert!(
            !limit.unit.is_empty() && limit.reason.ends_with('.'),
            "{}",
            limit.name
        );
    }
}

#[test]
fn the_manual_has_every_limit_with_a_setting_or_a_counter() {
    for limit in ALL.iter().filter(|limit| limit.is_internal) {
        let is_counted = reached::ALL.iter().any(|counter| counter.limit() == limit.name);
        assert!(limit.key.is_none() && !is_counted, "{}", limit.name);
    }
}
