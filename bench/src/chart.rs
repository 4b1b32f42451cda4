//! The chart of the results: a pair of bars for each main row that was compared with a rival.

use crate::report::{Line, amount};
use std::fmt::Write as _;

const OURS: &str = "#0b7285";
const THEIRS: &str = "#adb5bd";
const BAR_WIDTH: f64 = 400.0;
const ROW_HEIGHT: usize = 62;

/// Draws wins and losses alike. Each pair has a scale of its own, from zero.
pub(crate) fn svg(lines: &[Line]) -> String {
    let (mut body, mut y) = (String::new(), 12);
    for line in lines.iter().filter(|line| line.row.is_main()) {
        let (Some(theirs), row) = (line.compared_rival(), &line.row) else {
            continue;
        };
        let hint = if row.against.target().1 {
            ""
        } else {
            " (less is better)"
        };
        let _ = writeln!(
            body,
            r#"<text x="16" y="{}" font-weight="bold">{}{hint}</text>"#,
            y + 12,
            row.what
        );
        for (top, colour, value, name) in [
            (y + 18, OURS, line.own, "Anabranch"),
            (y + 35, THEIRS, theirs, row.rival_name()),
        ] {
            let width = (value / line.own.max(theirs) * BAR_WIDTH).max(1.0) as usize;
            let _ = writeln!(
                body,
                r#"<rect x="16" y="{top}" width="{width}" height="15" fill="{colour}"/><text x="{}" y="{}">{name}: {}</text>"#,
                width + 22,
                top + 12,
                amount(value, row.shown_metric())
            );
        }
        y += ROW_HEIGHT;
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"780\" height=\"{y}\" font-family=\"sans-serif\" font-size=\"13\" \
         fill=\"#212529\">\n<rect width=\"780\" height=\"{y}\" fill=\"#fff\"/>\n{body}</svg>\n"
    )
}
