//! An operator's change of the brakes on keys, topics and partitions of a group, and the end of a suspension.

use std::collections::BTreeMap;

use anabranch_wire::ErrorCode;

use super::Node;
use crate::Refused;
use crate::config::Values;
use crate::group::model::braked_parts;
use crate::group::{Brakes, FileLimits, Part, PartBrake};
use crate::meta::{Command, Resource};

impl Node {
    /// Returns the stored settings of a group, with those that are never shown; `None` if it has none.
    pub fn group_configs(&self, group: &str) -> Option<&Values> {
        self.state.group_configs(group)
    }

    /// Decides about replacing the brakes of some parts of a group, all or none. With `sets_limits` their limits become the
    /// operator's, even those that a file has set to the same value.
    ///
    /// UNKNOWN_TOPIC_OR_PARTITION, INVALID_CONFIG.
    pub fn set_part_brakes(
        &self,
        group: &str,
        brakes: &BTreeMap<Part, PartBrake>,
        sets_limits: bool,
    ) -> Result<Vec<Command>, Refused> {
        let mut parts = self.groups.brakes(group).parts;
        for (part, brake) in brakes {
            if brake.records_per_second == Some(0) {
                let message = "the limit is 0 records a second; give at least 1, or suspend instead";
                return Err(Refused::new(ErrorCode::InvalidConfig, message));
            }
            if parts.insert(part.clone(), *brake).is_none() && *brake != PartBrake::default() {
                self.check_part(part)?;
            }
        }
        let mut values = self.state.group_configs(group).cloned().unwrap_or_default();
        braked_parts::write(group, &mut values, parts)
            .map_err(|why| Refused::new(ErrorCode::InvalidConfig, why))?;
        if sets_limits {
            FileLimits::note_operator(&mut values, brakes.keys().cloned().map(Some));
        }
        self.changed(&Resource::Group(group.to_owned()), values)
    }

    /// Decides about ending the suspensions of a group and of its parts whose time is over at a wall clock.
    ///
    /// INVALID_CONFIG.
    pub fn end_suspensions(&self, group: &str, now_ms: i64) -> Result<Vec<Command>, Refused> {
        let mut values = self.state.group_configs(group).cloned().unwrap_or_default();
        let mut brakes = Brakes::of(&values);
        let is_over = |until_ms: Option<i64>| until_ms.is_some_and(|until_ms| until_ms <= now_ms);
        for brake in brakes.parts.values_mut().filter(|brake| is_over(brake.until_ms)) {
            brake.is_suspended = false;
            brake.until_ms = None;
        }
        if is_over(brakes.until_ms) {
            values.remove(Brakes::SUSPENDED);
        }
        braked_parts::write(group, &mut values, brakes.parts)
            .map_err(|why| Refused::new(ErrorCode::InvalidConfig, why))?;
        self.changed(&Resource::Group(group.to_owned()), values)
    }

    /// Removes the end of a suspension that new settings of a group lift. Fails if they set an end without one.
    pub(super) fn drop_end_of_suspension(&self, group: &str, configs: &mut Values) -> Result<(), Refused> {
        if !configs.contains_key(Brakes::UNTIL) || Brakes::of(configs).is_suspended {
            return Ok(());
        }
        let stored = self
            .state
            .group_configs(group)
            .and_then(|values| values.get(Brakes::UNTIL));
        let end = configs.remove(Brakes::UNTIL).filter(|end| end != "0");
        if end.is_some() && end.as_ref() != stored {
            let message = format!("`{}` needs `{}=true`", Brakes::UNTIL, Brakes::SUSPENDED);
            return Err(Refused::new(ErrorCode::InvalidConfig, message));
        }
        Ok(())
    }

    /// Checks a part that gets its first brake.
    fn check_part(&self, part: &Part) -> Result<(), Refused> {
        if let Some(name) = part.topic() {
            let count = self.existing(name)?.logs.len();
            if let Part::Partition(_, number) = part
                && usize::try_from(*number).ok().is_none_or(|number| number >= count)
            {
                let message = format!(
                    "topic {name:?} has no partition {number}; its last one is {}",
                    count - 1
                );
                return Err(Refused::new(ErrorCode::UnknownTopicOrPartition, message));
            }
        }
        if part.key().is_some_and(|key| key.len() > Part::KEY_BYTES_MAX) {
            let message = format!(
                "a key with a brake may have at most {} bytes",
                Part::KEY_BYTES_MAX
            );
            return Err(Refused::new(ErrorCode::InvalidConfig, message));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::tests::{apply_all, node};
    use crate::node::{AlterConfig, AlterOp};

    const ENABLED: [(&str, &str); 2] = [("elastic.mode", "slices"), ("elastic.order", "key")];

    /// Stores settings of the group `g` by one request. An empty value deletes one.
    fn set(node: &mut Node, settings: &[(&str, &str)]) -> Result<(), Refused> {
        let changes = Vec::from_iter(settings.iter().map(|(name, value)| AlterConfig {
            name: (*name).to_owned(),
            op: if value.is_empty() {
                AlterOp::Delete
            } else {
                AlterOp::Set
            },
            value: Some((*value).to_owned()),
        }));
        let commands = node.incremental_alter_configs(&Resource::Group("g".to_owned()), &changes)?;
        apply_all(node, &commands);
        Ok(())
    }

    fn key(name: &str) -> Part {
        Part::Key(name.as_bytes().to_vec())
    }

    fn suspension() -> PartBrake {
        PartBrake {
            is_suspended: true,
            ..PartBrake::default()
        }
    }

    #[test]
    fn each_suspension_ends_at_its_own_time_and_leaves_the_limits() {
        let mut node = node(&[]);
        set(&mut node, &ENABLED).unwrap();
        assert!(set(&mut node, &[(Brakes::UNTIL, "20")]).is_err());
        let timed = [
            (Brakes::KEYS, "a=suspended@10,a=5,b=suspended@30,c=suspended"),
            (Brakes::SUSPENDED, "true"),
            (Brakes::UNTIL, "20"),
        ];
        node.set_data_format(10);
        assert!(set(&mut node, &timed[..1]).is_err() && set(&mut node, &timed[1..]).is_err());
        node.set_data_format(11);
        set(&mut node, &timed).unwrap();
        for (now_ms, keys, is_suspended, next_ms) in [
            (9, "a=suspended@10,a=5,b=suspended@30,c=suspended", true, Some(10)),
            (10, "a=5,b=suspended@30,c=suspended", true, Some(20)),
            (29, "a=5,b=suspended@30,c=suspended", false, Some(30)),
            (99, "a=5,c=suspended", false, None),
        ] {
            let commands = node.end_suspensions("g", now_ms).unwrap();
            apply_all(&mut node, &commands);
            let stored = node.group_configs("g").unwrap();
            assert_eq!(stored[Brakes::KEYS], keys);
            assert_eq!(stored.contains_key(Brakes::UNTIL), is_suspended);
            assert_eq!(node.groups().brakes("g").is_suspended, is_suspended);
            assert_eq!(
                node.groups().suspension_ends().next().map(|(_, end)| end),
                next_ms
            );
        }
    }

    #[test]
    fn many_parts_are_one_change_or_none() {
        let mut node = node(&[]);
        set(&mut node, &ENABLED).unwrap();
        let keys =
            |count| BTreeMap::from_iter((0..count).map(|number| (key(&format!("k{number}")), suspension())));
        let refused = node.set_part_brakes("g", &keys(70), false).unwrap_err();
        assert!(
            refused.message().contains("would have brakes on 70"),
            "{refused:?}"
        );
        let commands = node.set_part_brakes("g", &keys(64), false).unwrap();
        assert_eq!(commands.len(), 1);
        apply_all(&mut node, &commands);
        assert_eq!(node.groups().brakes("g").parts, keys(64));
        assert!(set(&mut node, &[(FileLimits::SETTING, "key:other=1")]).is_err());
    }

    #[test]
    fn a_file_changes_its_own_limit_and_an_operators_stays() {
        // Each step is a limit of the file or of an operator, where 0 is none, and the limit in force afterwards.
        let stories: [&[(&str, u64, u64)]; 6] = [
            &[("file", 10, 10), ("file", 50, 50), ("file", 5, 5), ("file", 0, 0)],
            &[
                ("file", 10, 10),
                ("operator", 3, 3),
                ("file", 50, 3),
                ("file", 0, 3),
            ],
            &[
                ("operator", 20, 20),
                ("file", 10, 10),
                ("file", 50, 20),
                ("file", 0, 20),
            ],
            &[
                ("file", 10, 10),
                ("operator", 10, 10),
                ("file", 10, 10),
                ("file", 50, 10),
            ],
            &[
                ("file", 10, 10),
                ("operator", 99, 99),
                ("file", 10, 10),
                ("file", 0, 99),
            ],
            &[
                ("operator", 10, 10),
                ("file", 10, 10),
                ("operator", 0, 0),
                ("file", 10, 10),
                ("file", 50, 50),
            ],
        ];
        for (story, is_of_key) in stories
            .into_iter()
            .flat_map(|story| [(story, false), (story, true)])
        {
            let mut node = node(&[]);
            set(&mut node, &ENABLED).unwrap();
            for (step, (who, rate, expected)) in story.iter().enumerate() {
                let rate = Some(*rate).filter(|rate| *rate > 0);
                let text = |prefix: &str| rate.map(|rate| format!("{prefix}{rate}")).unwrap_or_default();
                match (*who, is_of_key) {
                    ("file", true) => set(&mut node, &[(FileLimits::SETTING, &text("key:acme="))]).unwrap(),
                    ("file", false) => set(&mut node, &[(FileLimits::SETTING, &text("group="))]).unwrap(),
                    (_, false) => set(&mut node, &[(Brakes::RATE, &text(""))]).unwrap(),
                    (_, true) => {
                        let brake = PartBrake {
                            records_per_second: rate,
                            ..PartBrake::default()
                        };
                        let commands = node.set_part_brakes("g", &[(key("acme"), brake)].into(), true);
                        apply_all(&mut node, &commands.unwrap());
                    }
                }
                let brakes = node.groups().brakes("g");
                let found = brakes
                    .records_per_second()
                    .or(brakes.part(&key("acme")).records_per_second);
                assert_eq!(
                    found.unwrap_or(0),
                    *expected,
                    "step {step} of {story:?}, {is_of_key}"
                );
            }
        }
    }

    #[test]
    fn a_suspension_outlasts_the_limit_of_a_file_and_does_not_take_it_over() {
        let mut node = node(&[]);
        set(&mut node, &ENABLED).unwrap();
        set(&mut node, &[(FileLimits::SETTING, "key:acme=10")]).unwrap();
        let brake = node.groups().brakes("g").part(&key("acme")).with(suspension());
        let commands = node.set_part_brakes("g", &[(key("acme"), brake)].into(), false);
        apply_all(&mut node, &commands.unwrap());
        set(&mut node, &[(FileLimits::SETTING, "")]).unwrap();
        assert_eq!(
            node.groups().brakes("g").parts,
            [(key("acme"), suspension())].into()
        );
    }

    #[test]
    fn a_key_is_judged_by_the_settings_that_come_with_it() {
        let mut node = node(&[]);
        let limit = (FileLimits::SETTING, "key:0x03e8=10,key:%30xab=5");
        assert!(set(&mut node, &[limit]).is_err());
        set(&mut node, &[ENABLED[0], ENABLED[1], limit]).unwrap();
        let parts = Vec::from_iter(node.groups().brakes("g").parts.into_keys());
        assert_eq!(parts, [Part::Key(vec![3, 0xe8]), key("0xab")]);
        set(
            &mut node,
            &[("elastic.order", "partition"), (FileLimits::SETTING, "")],
        )
        .unwrap();
        set(&mut node, &ENABLED).unwrap();
        assert!(set(&mut node, &[("elastic.order", "partition"), limit]).is_err());
    }
}
