//! Numbers, times and names in few characters.

use anabranch_server::admin::model::FailingKey;
use ratatui::text::Line;

use crate::output::plural;
use crate::time::format_time_ms;

/// The failing keys for which the screen has room.
const FAILING_KEYS_MAX: usize = 3;

/// Returns the sentences on the first failing keys, and one that counts the others.
pub(super) fn failing_keys(keys: &[FailingKey]) -> impl Iterator<Item = String> {
    let (shown, others) = keys.split_at(keys.len().min(FAILING_KEYS_MAX));
    let more = (!others.is_empty()).then(|| {
        let count = plural(others.len() as u64, "more failing key");
        format!("`anabranch group explain` lists {count}.")
    });
    shown.iter().map(|key| key.text.clone()).chain(more)
}

/// The time of day, in UTC.
pub(super) fn clock(time_ms: i64) -> String {
    let time = format_time_ms(time_ms);
    time.get(11..19).unwrap_or_default().to_owned()
}

/// When so many records would be done.
pub(super) fn drain(records: u64, per_s: f64) -> Option<String> {
    (records > 0 && per_s > 0.0).then(|| seconds(records as f64 / per_s))
}

/// A duration in at most five characters.
pub(super) fn seconds(seconds: f64) -> String {
    match seconds {
        ..0.0005 => "0s".to_owned(),
        ..1.0 => format!("{:.0}ms", seconds * 1e3),
        ..10.0 => format!("{seconds:.1}s"),
        ..100.0 => format!("{seconds:.0}s"),
        ..6_000.0 => format!("{:.0}m", seconds / 60.0),
        ..172_800.0 => format!("{:.0}h", seconds / 3_600.0),
        _ => format!("{:.0}d", (seconds / 86_400.0).min(9_999.0)),
    }
}

/// A number of records per second in at most five characters; `-` if it is not known.
pub(super) fn speed(per_s: Option<f64>) -> String {
    match per_s {
        None => "-".to_owned(),
        Some(per_s @ ..10.0) => format!("{:.1}", per_s.max(0.0)),
        Some(per_s @ ..1_000.0) => format!("{per_s:.0}"),
        Some(per_s @ ..1_000_000.0) => format!("{:.1}k", per_s / 1e3),
        Some(per_s) => format!("{:.1}M", per_s / 1e6),
    }
}

/// At most so many characters. Control characters of names do no harm on the screen.
pub(crate) fn cut(text: &str, width: usize) -> String {
    let clean = text.chars().map(|letter| {
        if anabranch_client::is_control(letter) {
            '?'
        } else {
            letter
        }
    });
    if text.chars().count() <= width {
        return clean.collect();
    }
    let mut kept: String = clean.take(width.saturating_sub(1)).collect();
    kept.push('…');
    kept
}

/// Breaks a sentence at spaces into up to three lines. The last may be longer than `width`.
pub(super) fn wrap(text: &str, width: usize) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split(' ') {
        let is_last = lines.len() == 3;
        match lines.last_mut() {
            Some(line) if is_last || line.chars().count() + word.chars().count() < width => {
                line.extend([" ", word]);
            }
            _ => lines.push(word.to_owned()),
        }
    }
    lines
}

/// Takes away what does not fit.
pub(super) fn clamp(line: &mut Line<'static>, width: usize) {
    let mut left = width;
    for span in &mut line.spans {
        let length = span.content.chars().count();
        if length > left {
            span.content = span.content.chars().take(left).collect::<String>().into();
        }
        left = left.saturating_sub(length);
    }
}
