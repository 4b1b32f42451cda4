//! Seeds that once failed.

fn passes(seed: u64) {
    super::Run::new(seed).unwrap().finish().unwrap();
}

#[test]
fn a_suspect_comes_without_the_records_of_a_slice_that_its_fetch_names_first() {
    passes(7_800_012);
}

#[test]
fn a_record_is_found_although_each_member_commits_in_other_partitions() {
    passes(57_000_705);
}

#[test]
fn the_first_commit_of_a_job_counts_beside_a_consumer_that_looks_like_it() {
    passes(57_002_560);
}

#[test]
fn a_job_whose_first_response_was_lost_has_not_failed() {
    passes(57_000_047);
}

#[test]
fn the_slow_start_does_not_hide_that_members_fail_at_the_same_record() {
    passes(57_002_507);
}

#[test]
fn a_failure_narrows_the_search_that_gave_the_portion() {
    passes(57_001_238);
}

#[test]
fn a_wider_search_does_not_give_the_same_portion_for_ever() {
    passes(57_501_359);
}

#[test]
fn a_member_with_a_portion_gets_no_other_records_through_a_second_search() {
    passes(57_002_605);
}

#[test]
fn a_stall_begins_a_search_although_the_member_had_committed() {
    passes(57_200_516);
}

#[test]
fn a_failure_beside_a_known_failing_record_begins_a_search() {
    passes(57_002_661);
}

#[test]
fn the_first_crash_after_a_letter_begins_a_search() {
    passes(57_302_277);
}

#[test]
fn what_a_stalled_member_gets_after_its_portion_is_not_suspected() {
    passes(57_300_191);
}

#[test]
fn the_first_seeds_keep_all_invariants() {
    let mut out = Vec::new();
    assert!(
        super::run(&mut out, 1..7, false).unwrap(),
        "{}",
        String::from_utf8_lossy(&out)
    );
}
