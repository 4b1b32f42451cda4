//! Numbers on the command line: what is wrong with one says which are right.

use std::fmt::Display;
use std::ops::{Bound, RangeBounds};
use std::str::FromStr;

use crate::output::grouped;

/// A parser of whole numbers within a range, for clap. `what` they are, for messages: "a whole number of records", "an offset".
pub(crate) fn number<T>(
    what: &'static str,
    range: impl RangeBounds<T> + Clone + Send + Sync + 'static,
) -> impl Fn(&str) -> Result<T, String> + Clone + Send + Sync + 'static
where
    T: FromStr + PartialOrd + Display,
{
    move |text| match parse_grouped(text) {
        Some(value) if range.contains(&value) => Ok(value),
        _ => Err(expected(what, &range)),
    }
}

/// Reads a whole number, which may have commas between thousands as the program prints them.
pub(crate) fn parse_grouped<T: FromStr + Display>(text: &str) -> Option<T> {
    let text = text.trim();
    let value: T = text.replace(',', "").parse().ok()?;
    (!text.contains(',') || grouped(&value) == text).then_some(value)
}

/// Says how a slice offset was understood.
pub(crate) fn slice_offset_note(given: i64, log_offset: i64) -> String {
    format!("note: {given} is a slice offset; its log offset, the lower 46 bits, is {log_offset}")
}

fn expected<T: Display>(what: &str, range: &impl RangeBounds<T>) -> String {
    match (range.start_bound(), range.end_bound()) {
        (Bound::Included(from), Bound::Included(upto)) => {
            format!("expected {what} from {} to {}", grouped(from), grouped(upto))
        }
        (Bound::Included(from), _) => format!("expected {what} from {} on", grouped(from)),
        _ => format!("expected {what}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_wrong_says_what_is_right() {
        let records = number("a whole number of records", 1..=10_000_000u32);
        assert_eq!(records("10000000"), Ok(10_000_000));
        assert_eq!(records("170,805"), Ok(170_805));
        assert!(
            ["1,2", "0,100", "1,", "1700,805"]
                .iter()
                .all(|text| records(text).is_err())
        );
        let wrong = "expected a whole number of records from 1 to 10,000,000".to_owned();
        for text in ["0", "10000001", "1.5", "", "many", "99999999999999999999", "-1"] {
            assert_eq!(records(text), Err(wrong.clone()), "{text:?}");
        }
        let partitions = number("a whole number of partitions", 1i32..);
        assert_eq!(
            partitions("0"),
            Err("expected a whole number of partitions from 1 on".to_owned())
        );
        assert!(partitions("2147483648").is_err(), "more than the type holds");
        let any = number::<i64>("a whole number of records", ..);
        assert_eq!(any("-3"), Ok(-3));
        assert_eq!(any("x"), Err("expected a whole number of records".to_owned()));
        assert_eq!(grouped(-100), "-100");
        assert_eq!(grouped(-1000), "-1,000");
    }
}
