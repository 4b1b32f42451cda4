//! The chart of the results: a pair of bars for each of a few rows.

use crate::report::{Line, amount};
use std::fmt::Write as _;

/// The rows that are drawn, by their metric, with a title each.
const SHOWN: [(&str, &str); 6] = [
    (
        "e2_partitions_1.records_s",
        "8 consumers on one partition, 1 ms a record",
    ),
    ("p1.mb_s", "Produce 1 KB, 1 partition"),
    ("p3_256.mb_s", "Produce 1 KB, 256 partitions"),
    ("p2.records_s", "Produce 100 B"),
    ("p1.cpu_s_per_gb", "CPU to produce (less is better)"),
    ("p5_1.ack_us", "One synchronous producer (less is better)"),
];

const OURS: &str = "#0b7285";
const THEIRS: &str = "#adb5bd";
const BAR_X: usize = 310;
const BAR_WIDTH: f64 = 320.0;
const ROW_HEIGHT: usize = 44;

/// Draws the rows of the default broker against stock Kafka. Each pair has a scale of its own, from zero.
pub(crate) fn svg(lines: &[Line]) -> String {
    let mut body = String::new();
    for (x, colour, name) in [
        (16, OURS, "Anabranch, which syncs before it acknowledges"),
        (370, THEIRS, "Apache Kafka with its defaults, which does not"),
    ] {
        let _ = writeln!(
            body,
            r#"<rect x="{x}" y="14" width="12" height="12" fill="{colour}"/><text x="{}" y="25">{name}</text>"#,
            x + 18
        );
    }
    let mut y = 46;
    for (metric, title) in SHOWN {
        let found = lines
            .iter()
            .find(|line| line.row.metric == metric && line.is_default_against_stock());
        let Some((ours, theirs)) = found.and_then(|line| Some((line.own, line.other?))) else {
            continue;
        };
        let _ = writeln!(body, r#"<text x="16" y="{}">{title}</text>"#, y + 20);
        for (top, colour, value) in [(y, OURS, ours), (y + 17, THEIRS, theirs)] {
            let width = (value / ours.max(theirs) * BAR_WIDTH).max(1.0) as usize;
            let _ = writeln!(
                body,
                r#"<rect x="{BAR_X}" y="{top}" width="{width}" height="15" fill="{colour}"/><text x="{}" y="{}">{}</text>"#,
                BAR_X + width + 6,
                top + 12,
                amount(value, metric)
            );
        }
        y += ROW_HEIGHT;
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"780\" height=\"{y}\" font-family=\"sans-serif\" font-size=\"13\" \
         fill=\"#212529\">\n<rect width=\"780\" height=\"{y}\" fill=\"#fff\"/>\n{body}</svg>\n"
    )
}
