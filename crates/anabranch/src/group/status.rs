//! Sentences about a group that is not split, for `group describe` and `group explain`.

use anabranch_server::admin::model::Group;

/// Returns a line for the broker's mark and one for what splitting would gain, as far as the group has them.
pub(super) fn lines(group: &Group) -> Vec<String> {
    let (name, elastic) = (&group.group, &group.elastic);
    let id = crate::output::argument(name);
    let mark = elastic.never_split.as_ref().map(|reason| {
        format!(
            "The broker has marked group {name} as not to be split: {reason}. `anabranch group resume {id}` clears the mark."
        )
    });
    let gain = elastic.gain.as_ref().map(|gain| {
        let how = match gain.obstacle {
            None => format!(" `anabranch group config {id} elastic.mode=slices` switches it on. If the application needs only \
                 the order of each key, run `anabranch group enable {id}`."),
            Some(_) => String::new(),
        };
        format!("What splitting would gain now: {}.{how}", gain.text)
    });
    mark.into_iter().chain(gain).collect()
}

/// Returns whether a reason only repeats the group's mark.
pub(super) fn repeats_mark(group: &Group, reason: &str) -> bool {
    let mark = group.elastic.never_split.as_deref();
    mark.is_some_and(|mark| reason.contains(mark))
}
