//! A stored directory with splits under `elastic.order=none`; `tests/released/make_no_order.py` says what is in it.

use super::fixture::Fixture;
use super::stored_data::assert_splits_go_on;

#[test]
fn splits_that_ignore_keys_go_on_with_exactly_their_uncommitted_records() {
    let fixture = Fixture::of(include_bytes!("../../released/no-order.tar.gz"));
    assert_splits_go_on(&fixture, [("analytics", "clicks"), ("reports", "clicks")]);
}
