//! Epochs only grow: a group's with every change, a member's with its assignments. A number never means two things.

use std::collections::BTreeMap;

use super::{Verdict, Violation};

/// The sentence.
pub const SENTENCE: &str = "the epochs of a group and of its members never go back";

/// The epochs of durable changes, and those that members were told.
#[derive(Debug, Default)]
pub struct Epochs {
    groups: BTreeMap<String, i32>,
    members: BTreeMap<(String, String), i32>,
    /// The step at which a group was last seen to be gone.
    gone: BTreeMap<String, u64>,
}

impl Epochs {
    /// A group is at this epoch.
    pub fn group(&mut self, group: &str, epoch: i32) -> Verdict {
        let before = self.groups.entry(group.to_owned()).or_insert(epoch);
        if epoch < *before {
            let detail = format!("group {group} goes from epoch {before} back to {epoch}");
            return Err(Violation::new(SENTENCE, detail));
        }
        *before = epoch;
        Ok(())
    }

    /// A member is told its epoch, for which it has asked at a step.
    pub fn member(&mut self, group: &str, member: &str, epoch: i32, asked: u64) -> Verdict {
        // A client that stood still may only now hear from a group that is no more.
        if self.gone.get(group).is_some_and(|gone| asked <= *gone) {
            return Ok(());
        }
        let before = self
            .members
            .entry((group.to_owned(), member.to_owned()))
            .or_insert(epoch);
        if epoch < *before {
            let detail = format!("member {member} of group {group} goes from epoch {before} back to {epoch}");
            return Err(Violation::new(SENTENCE, detail));
        }
        *before = epoch;
        Ok(())
    }

    /// The group is gone at this step; a new one of the name starts anew.
    pub fn group_gone(&mut self, group: &str, step: u64) {
        self.gone.insert(group.to_owned(), step);
        self.groups.remove(group);
        self.members.retain(|(of, _), _| of != group);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn going_back_is_noticed() {
        let mut oracle = Epochs::default();
        oracle.group("g", 3).unwrap();
        oracle.member("g", "a", 2, 10).unwrap();
        oracle.member("g", "a", 3, 10).unwrap();
        assert!(oracle.member("g", "a", 2, 10).is_err());
        assert!(oracle.group("g", 2).is_err());
        oracle.group_gone("g", 20);
        oracle.group("g", 1).unwrap();
        oracle.member("g", "a", 1, 30).unwrap();
    }

    #[test]
    fn a_late_answer_of_a_group_that_is_gone_says_nothing_of_the_next() {
        let mut oracle = Epochs::default();
        oracle.group_gone("g", 20);
        oracle.member("g", "a", 5, 10).unwrap();
        oracle.member("g", "a", 2, 30).unwrap();
        assert!(oracle.member("g", "a", 1, 40).is_err());
    }
}
