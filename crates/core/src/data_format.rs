//! The data formats, and the settings that need one.
//!
//! A deployment stays at its format until an operator finalizes an upgrade, so that it can go back to the release before.
//! The back end stores the number and gives it to [`crate::node::Node::set_data_format`]. Whatever an older release cannot
//! read or honour must pass [`crate::node::Node::require_data_format`] first, usually as a setting that is listed here.

/// The highest format that this version reads and writes. A new deployment starts at it.
pub const NEWEST: u32 = 11;

/// The highest format that a deployment reaches without an operator.
pub const AUTOMATIC: u32 = 7;

/// The format that a cursor with a boundary needs, and so `anabranch group defer`.
pub const DEFERRAL: u32 = 9;

/// The format from which the decision log stores the cause of each decision.
pub const CAUSES: u32 = 11;

/// The format that a cursor with own slots needs. Before it, a brake on a key holds for the key's whole slot.
pub const OWN_SLOTS: u32 = 11;

/// The format that a suspension with an end needs.
pub(crate) const TIMED_SUSPENSION: u32 = 11;

/// The settings that an older release would ignore to a group's harm, with the format that each needs.
pub(crate) const SETTINGS: &[(&str, u32)] = &[
    ("elastic.brakes.keys", 10),
    ("elastic.brakes.topics", 10),
    ("elastic.order.by", 8),
    ("elastic.rate.records.per.second", 8),
    ("elastic.suspended", 8),
    ("elastic.suspended.until.ms", TIMED_SUSPENSION),
];

/// Describes the format in use beside the highest supported one, for logs and tools.
pub fn describe(current: u32, supported: u32) -> String {
    let numbers = format!("data format {current} is in use, and the newest supported is {supported}");
    if current >= supported {
        return numbers;
    }
    format!("{numbers}; the upgrade can be rolled back until `anabranch cluster finalize`")
}
