//! Durations, and points in time as people write them: ISO 8601, a number since 1970, or "this long ago".

use std::ops::RangeInclusive;
use std::time::Duration;

use anabranch_server::settings::format_duration_ms;
pub(crate) use anabranch_server::settings::parse_duration_ms;
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use jiff::{Span, Timestamp};

/// The time of the wall clock, milliseconds since 1970 (UTC).
pub(crate) fn now_ms() -> i64 {
    Timestamp::now().as_millisecond()
}

/// Reads a duration within a range of milliseconds.
pub(crate) fn duration_within(text: &str, range: &RangeInclusive<u64>) -> Result<Duration, String> {
    let ms = parse_duration_ms(text)?;
    if range.contains(&ms) {
        return Ok(Duration::from_millis(ms));
    }
    let [least, most] = [range.start(), range.end()].map(|ms| format_duration_ms(*ms).replace(' ', ""));
    let mut why = format!("expected a time from {least} to {most}");
    if text.trim().parse::<u64>().is_ok() {
        why += "; a number without a unit is milliseconds";
    }
    Err(why)
}

/// Reads a point in time as milliseconds since 1970. Without a zone the time is UTC, as in Kafka's tools.
///
/// Takes `2026-01-31`, `2026-01-31 12:00 UTC`, `2026-01-31T12:00:00+01:00`, milliseconds or seconds since 1970, `now`,
/// and `-1h30m` or `2 days ago`, counted from `now_ms`.
pub(crate) fn parse_time_ms(text: &str, now_ms: i64) -> Result<i64, String> {
    let text = text.trim();
    let is_number = |text: &&str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    if is_number(&text) {
        return number_ms(text);
    }
    let ms = if text.eq_ignore_ascii_case("now") {
        Some(now_ms)
    } else if let Some(ms) = text.strip_suffix("ms").filter(is_number) {
        ms.parse().ok()
    } else if let Some(ago) = text.strip_prefix('-').or_else(|| text.strip_suffix(" ago")) {
        before(now_ms, ago)
    } else {
        parse_date_ms(text)
    };
    ms.ok_or_else(|| {
        format!("\"{text}\" is not a time; write 2026-01-31T12:00:00Z, milliseconds since 1970, or -1h for one hour ago")
    })
}

/// Reads digits as what their number suggests. Other readings would be times in the 1970s or after the year 2286.
fn number_ms(digits: &str) -> Result<i64, String> {
    let year = digits.get(..4).and_then(|year| year.parse::<u32>().ok());
    let begins_with_year = year.is_some_and(|year| (1970..2100).contains(&year));
    let ms = match (digits.len(), digits.parse::<i64>()) {
        (8, _) if begins_with_year => parse_date_ms(digits),
        (4 | 6 | 12, _) if begins_with_year => None,
        (10, Ok(seconds)) => Some(seconds * 1000),
        (..=8 | 12 | 13, Ok(ms)) => Some(ms),
        _ => None,
    };
    ms.ok_or_else(|| {
        format!(
            "{digits} is neither seconds (10 digits) nor milliseconds (13 digits) since 1970; write a date like 2026-01-31T12:00:00Z, or {digits}ms if it is milliseconds"
        )
    })
}

/// Rejects the timestamp of a record if its size shows that it is not in milliseconds.
pub(crate) fn check_timestamp_ms(ms: i64) -> Result<i64, String> {
    let (unit, remedy) = match ms {
        1_000_000_000..10_000_000_000 => ("seconds", "multiply it by 1000"),
        1_000_000_000_000_000.. => ("microseconds or nanoseconds", "keep its first 13 digits"),
        _ => return Ok(ms),
    };
    Err(format!(
        "{ms} looks like {unit}, and Kafka's are milliseconds; {remedy}, or write a time like 2026-01-31T12:00:00Z"
    ))
}

fn before(now_ms: i64, ago: &str) -> Option<i64> {
    if let Ok(ago_ms) = parse_duration_ms(ago) {
        return now_ms.checked_sub(i64::try_from(ago_ms).ok()?);
    }
    // Months and years have no fixed length.
    let span = ago.parse::<Span>().ok().filter(|span| !span.is_negative())?;
    let now = Timestamp::from_millisecond(now_ms)
        .ok()?
        .to_zoned_datetime(TimeZone::UTC);
    Some(now.checked_sub(span).ok()?.timestamp().as_millisecond())
}

/// Reads an ISO 8601 date, with or without a time and an offset, as milliseconds since 1970.
pub(crate) fn parse_date_ms(text: &str) -> Option<i64> {
    let text = [" UTC", " GMT", " utc", " Z"]
        .iter()
        .find_map(|zone| text.strip_suffix(zone))
        .unwrap_or(text);
    let text = text.replace(" +", "+").replace(" -", "-");
    let pieces = Pieces::parse(&text).ok()?;
    // The rules of a named zone are not known here.
    let offset = match (pieces.to_numeric_offset(), pieces.time_zone_annotation()) {
        (None, Some(_)) => return None,
        (offset, _) => offset.unwrap_or(Offset::UTC),
    };
    let time = pieces.date().to_datetime(pieces.time().unwrap_or_default());
    Some(offset.to_timestamp(time).ok()?.as_millisecond())
}

/// Writes milliseconds since 1970 as `2026-01-31T12:00:00.000Z`, or as a number if the year has more than four digits.
pub(crate) fn format_time_ms(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| format!("{ms}ms"), |time| format!("{time:.3}"))
}

/// Returns the line by which a command reports the time that it understood.
pub(crate) fn understood(ms: i64) -> String {
    format!("time: {} (UTC; {ms} ms since 1970)", format_time_ms(ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const NOON: i64 = 1_769_860_800_000;
    const HOUR: i64 = 3_600_000;

    #[test]
    fn times_are_read() {
        for text in [
            "2026-01-31T12:00:00Z",
            "2026-01-31T12:00",
            "2026-01-31 12:00:00.000",
            "2026-01-31 12:00:00 UTC",
            "2026-01-31T13:00:00+01:00",
            "2026-01-31 13:00:00 +0100",
            "2026-01-31T06:30:00-0530",
            "1769860800000",
            "1769860800",
            "now",
        ] {
            assert_eq!(parse_time_ms(text, NOON), Ok(NOON), "{text}");
        }
        for (text, ms) in [
            ("-90min", NOON - HOUR * 3 / 2),
            ("-1h30m", NOON - HOUR * 3 / 2),
            ("-1w", NOON - 168 * HOUR),
            ("2 days ago", NOON - 48 * HOUR),
            ("-500", NOON - 500),
            ("2026-01-31", NOON - 12 * HOUR),
            ("20260131", NOON - 12 * HOUR),
            ("0", 0),
            ("7500", 7500),
            ("2026ms", 2026),
        ] {
            assert_eq!(parse_time_ms(text, NOON), Ok(ms), "{text}");
        }
        let leap_day = parse_time_ms("2024-02-29T00:00:00.25", 0).unwrap();
        assert_eq!(format_time_ms(leap_day), "2024-02-29T00:00:00.250Z");
    }

    #[test]
    fn durations_may_have_several_units_or_a_fraction() {
        for (text, ms) in [
            ("600", 600),
            ("1m30s", 90_000),
            ("1.5s", 1_500),
            ("1h 30min", 5_400_000),
        ] {
            assert_eq!(parse_duration_ms(text), Ok(ms), "{text}");
        }
        for text in ["1.5", "1,500s", "-1m30s", "1m30", "0.5ms"] {
            assert!(parse_duration_ms(text).is_err(), "{text}");
        }
    }

    #[test]
    fn wrong_times_are_rejected() {
        for text in [
            "",
            "-",
            "--1h",
            "yesterday",
            "2026-02-29",
            "2026-13-01",
            "2026-01-31T24:00",
            "2026-01-31T12:00:00+1",
            "12:00",
            "01/02/2026",
            "2026-01-31 12:00 CET",
            "2026-01-31T12:00[Europe/Berlin]",
        ] {
            let error = parse_time_ms(text, 0).unwrap_err();
            assert!(error.contains("is not a time"), "{error}");
        }
        for text in [
            "2026",
            "202601",
            "20261331",
            "202601311200",
            "20260131120000",
            "1769860800000000",
            "17698608000",
        ] {
            let error = parse_time_ms(text, 0).unwrap_err();
            assert!(error.contains("neither seconds"), "{error}");
        }
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(ms in -62_135_596_800_000_i64..253_402_300_799_999) {
            prop_assert_eq!(parse_time_ms(&format_time_ms(ms), 0), Ok(ms));
        }
    }
}
