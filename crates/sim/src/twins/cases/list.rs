//! The named applications, and what is asked of each.

use super::*;
use crate::twins::outage;

const fn case(name: &'static str, application: fn(u64) -> Application) -> Case {
    Case {
        name,
        application,
        measure: None,
        help_rule: HelpRule::NoAllowance,
        seeds: 1,
        known_failures: &[],
    }
}

pub(in crate::twins) const ALL: [Case; 33] = [
    case("database_recovers", database_recovers),
    Case {
        measure: Some(three_quarters_written),
        ..case("sink_backlog", sink_backlog)
    },
    case("healthy_kip848", healthy_kip848),
    case("healthy_cooperative", healthy_cooperative),
    case("poll_cost_bursts", poll_cost_bursts),
    case("poll_cost_stream", poll_cost_stream),
    case("sink_healthy", sink_healthy),
    case("dead_standby", dead_standby),
    Case {
        measure: Some(wait_during_stream),
        ..case("slow_machine", slow_machine)
    },
    Case {
        measure: Some(desired_members),
        ..case("shared_database", shared_database)
    },
    Case {
        seeds: 2,
        ..case("contended_database", super::contention::application)
    },
    case("trickle_after_burst", trickle_after_burst),
    case("join_lone", join_lone),
    Case {
        measure: Some(early_efficiency),
        ..case("members_200", members_200)
    },
    Case {
        measure: Some(last_busy_minute),
        seeds: 6,
        ..case("cold_cache", cold_cache)
    },
    Case {
        measure: Some(last_busy_minute),
        seeds: 6,
        ..case("assignment_4s_librdkafka", assignment_4s_librdkafka)
    },
    Case {
        help_rule: HelpRule::AnyLength,
        ..case("first_record_slow", first_record_slow)
    },
    Case {
        help_rule: HelpRule::Usual,
        ..case("retention_race", retention_race)
    },
    Case {
        help_rule: HelpRule::AnyLength,
        ..case("back_from_zero", back_from_zero)
    },
    case("hot_key_on_slow_machine", hot_key_on_slow_machine),
    Case {
        seeds: 2,
        known_failures: &[Oracle::OthersFlow],
        ..case("costly_hot_key", |seed| {
            costly_hot_key(seed, 3, 2 + (seed % 2) as i32)
        })
    },
    Case {
        help_rule: HelpRule::AnyLength,
        ..case("standing_librdkafka", standing::first_backlog)
    },
    Case {
        help_rule: HelpRule::AnyLength,
        ..case("standing_java", |seed| java(standing::first_backlog(seed)))
    },
    Case {
        measure: Some(standing::last_waits),
        seeds: 2,
        known_failures: &[Oracle::OthersFlow],
        ..case("standing_slow_machine", standing::slow_machine)
    },
    Case {
        measure: Some(quiet::measure),
        seeds: quiet::VARIANTS,
        ..case("quiet_partitions", quiet::application)
    },
    Case {
        help_rule: HelpRule::Usual,
        seeds: 2,
        ..case("many_records_a_call", keepers::many_records_a_call)
    },
    Case {
        help_rule: HelpRule::Usual,
        seeds: 3,
        known_failures: &[Oracle::OthersFlow],
        ..case("long_calls_standing", keepers::long_calls_standing)
    },
    Case {
        help_rule: HelpRule::Usual,
        seeds: 8,
        known_failures: &[Oracle::OthersFlow],
        ..case("long_calls_848", keepers::long_calls_848)
    },
    Case {
        known_failures: &[Oracle::OthersFlow, Oracle::Help],
        ..case("records_get_costlier", keepers::records_get_costlier)
    },
    Case {
        seeds: 2,
        ..case("all_partitions_recover", keepers::all_partitions_recover)
    },
    Case {
        seeds: 2,
        ..case("channels", keepers::channels)
    },
    Case {
        seeds: outage::VARIANTS,
        ..case("store_outage", outage::application)
    },
    Case {
        seeds: outage::VARIANTS,
        ..case("outage_with_automatic_commits", outage::with_automatic_commits)
    },
];
