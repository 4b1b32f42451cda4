//! "Did you mean ...?": the nearest known name to one that is not known.

/// The candidate that most resembles `name`, if any resembles it enough to be what was meant.
pub fn nearest<'a>(name: &str, candidates: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let allowed = (name.chars().count() / 3).clamp(1, 4);
    candidates
        .map(|candidate| (strsim::osa_distance(&fold(name), &fold(candidate)), candidate))
        .filter(|(distance, _)| *distance <= allowed)
        .min()
        .map(|(_, candidate)| candidate)
}

/// Case and the choice between `.`, `_` and `-` are no difference in meaning.
fn fold(name: &str) -> String {
    let fold_char = |c: char| {
        if c == '_' || c == '-' {
            '.'
        } else {
            c.to_ascii_lowercase()
        }
    };
    name.chars().map(fold_char).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 4] = ["listen", "log.level", "log.retention.ms", "data"];

    fn suggest(name: &str) -> Option<&'static str> {
        nearest(name, NAMES.into_iter())
    }

    #[test]
    fn slips_are_recognised() {
        assert_eq!(suggest("lisen"), Some("listen"));
        assert_eq!(suggest("log_levle"), Some("log.level"));
        assert_eq!(suggest("LOG.RETENTION.MS"), Some("log.retention.ms"));
        assert_eq!(suggest("dta"), Some("data"));
    }

    #[test]
    fn other_words_are_not() {
        assert_eq!(suggest("colour"), None);
        assert_eq!(suggest("x"), None);
        assert_eq!(suggest(""), None);
    }
}
