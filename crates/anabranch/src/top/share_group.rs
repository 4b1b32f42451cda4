//! The partitions and members of the share group that is shown in full.

use anabranch_server::admin::model::ShareGroup;
use ratatui::text::Line;

use super::picture::Picture;
use super::screen::{heading, titled};
use super::words::cut;
use crate::output::grouped;

const NAME_WIDTH: usize = 24;

/// Returns `None` if another kind of group is shown.
pub(super) fn of(picture: &Picture) -> Option<&ShareGroup> {
    picture.health.as_ref()?.share_group.as_ref()
}

fn row(name: &str, cells: &[String]) -> String {
    cells.iter().fold(
        format!("  {:<NAME_WIDTH$}", cut(name, NAME_WIDTH)),
        |row, cell| format!("{row} {cell:>9}"),
    )
}

/// Returns a heading, and the `room` partitions with the most lag.
pub(super) fn partitions(group: &ShareGroup, room: usize, width: usize) -> Vec<Line<'static>> {
    let left_out = group.partitions.len().saturating_sub(room) + group.partitions_left_out as usize;
    let titles = ["LAG", "LOCKED", "RETRYING", "PARKING", "GIVEN UP"].map(str::to_owned);
    let (mut lines, mut all) = (
        vec![heading(&row(&titled("PARTITION", left_out), &titles), width)],
        Vec::from_iter(&group.partitions),
    );
    all.sort_by_key(|one| std::cmp::Reverse(one.lag));
    lines.extend(all.iter().take(room).map(|one| {
        let counts = [one.lag, one.locked, one.retrying, one.parking, one.given_up].map(grouped);
        let index = format!("-{}", one.partition);
        Line::raw(cut(
            &row(&(cut(&one.topic, NAME_WIDTH - index.len()) + &index), &counts),
            width,
        ))
    }));
    lines
}

/// Returns a heading, and up to `room` members.
pub(super) fn members(group: &ShareGroup, room: usize, width: usize) -> Vec<Line<'static>> {
    let line = |name: &str, locked: String, id: &str, host: &str| {
        format!("{}  {id:<22}  {host}", row(name, &[locked]))
    };
    let title = titled("MEMBER", group.members.len().saturating_sub(room));
    let mut lines = vec![heading(&line(&title, "LOCKED".to_owned(), "ID", "HOST"), width)];
    lines.extend(group.members.iter().take(room).map(|one| {
        Line::raw(cut(
            &line(
                &one.client_id,
                grouped(one.locked),
                &one.member,
                one.host.trim_start_matches('/'),
            ),
            width,
        ))
    }));
    lines
}
