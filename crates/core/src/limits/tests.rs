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
