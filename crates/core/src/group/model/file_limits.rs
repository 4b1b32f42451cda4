//! The rate limits that the file of `group apply` has for a group, beside those of an operator.
//!
//! The settings of the brakes have the limits in force. [`FileLimits::SETTING`] only records which of them are the file's,
//! so a release that ignores it keeps every brake. A limit in force that differs from the recorded one is an operator's.

use std::collections::{BTreeMap, BTreeSet};

use super::braked_parts::{self, BrakedParts, Part, PartBrake};
use super::brakes::Brakes;
use crate::config::Values;

const GROUP: &str = "group";
const KEY: &str = "key:";
const TOPIC: &str = "topic:";

/// A part of a group, or with `None` the whole group.
type Target = Option<Part>;

/// A limit of the file, in records a second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct FileLimit {
    rate: u64,
    /// An operator's limit that is no lower. It holds again when the file's is raised or removed.
    covered: Option<u64>,
}

/// The limits that a file has for one group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileLimits(BTreeMap<Target, FileLimit>);

fn in_force(brakes: &Brakes, target: Option<&Part>) -> Option<u64> {
    match target {
        Some(part) => brakes.part(part).records_per_second,
        None => brakes.records_per_second(),
    }
}

impl FileLimits {
    /// The setting that records them. To set it is to apply a file.
    pub const SETTING: &str = "elastic.brakes.file";
    /// The settings under which a file lists them.
    pub const LISTED: [&str; 3] = [Brakes::KEYS, Brakes::TOPICS, Brakes::RATE];

    /// Reads the limits in a group's table of a file, whose syntax was checked.
    pub fn listed_in(table: &Values) -> Self {
        let of_parts = [Brakes::KEYS, Brakes::TOPICS]
            .into_iter()
            .filter_map(|name| Some(Brakes::given_parts(name, table.get(name)?)))
            .flatten()
            .filter_map(|(part, brake)| Some((Some(part), brake.records_per_second?)));
        let of_group = table.get(Brakes::RATE).and_then(|rate| rate.parse().ok());
        let limits = of_parts.chain(of_group.map(|rate| (None, rate)));
        let limits = limits.map(|(target, rate)| (target, FileLimit { rate, covered: None }));
        Self(limits.collect())
    }

    /// Returns the limits as a group's table of a file has them.
    pub fn to_table(&self) -> Values {
        let mut table = Values::new();
        for (target, FileLimit { rate, .. }) in &self.0 {
            let (name, entry) = match target {
                Some(part) => (part.setting(), format!("{}={rate}", part.given_text())),
                None => (Brakes::RATE, rate.to_string()),
            };
            let text = table.entry(name.to_owned()).or_default();
            if !text.is_empty() {
                text.push(',');
            }
            text.push_str(&entry);
        }
        table
    }

    /// Reads the record in a group's own settings.
    pub fn of(values: &Values) -> Self {
        let text = values.get(Self::SETTING).map_or("", String::as_str);
        Self::parse(text).unwrap_or_default()
    }

    /// Reads a value of [`Self::SETTING`]. The error says what is allowed.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let form = || format!("each entry must be {GROUP}=N, {KEY}KEY=N or {TOPIC}TOPIC=N, with N from 1");
        let number = |text: &str| text.parse().ok().filter(|rate| *rate > 0).ok_or_else(form);
        let mut limits = BTreeMap::new();
        for entry in text.split(',').filter(|entry| !entry.is_empty()) {
            let (name, value) = entry.rsplit_once('=').ok_or_else(form)?;
            let target = match (name.strip_prefix(KEY), name.strip_prefix(TOPIC)) {
                (Some(key), _) => Some(Part::from_given(Brakes::KEYS, key)?),
                (_, Some(topic)) => Some(Part::from_given(Brakes::TOPICS, topic)?),
                _ if name == GROUP => None,
                _ => return Err(form()),
            };
            let (rate, covered) = match value.split_once('/') {
                Some((rate, covered)) => (number(rate)?, Some(number(covered)?)),
                None => (number(value)?, None),
            };
            if target.is_none() && i32::try_from(rate).is_err() {
                return Err(format!("the limit of the group must be at most {}", i32::MAX));
            }
            limits.insert(target, FileLimit { rate, covered });
        }
        Ok(Self(limits))
    }

    /// Returns the value of [`Self::SETTING`]; `None` without any limit.
    pub fn text(&self) -> Option<String> {
        let entries = self.0.iter().map(|(target, limit)| {
            let name = match target {
                Some(part) => format!("{}{}", part.key().map_or(TOPIC, |_| KEY), part.given_text()),
                None => GROUP.to_owned(),
            };
            match limit.covered {
                Some(covered) => format!("{name}={}/{covered}", limit.rate),
                None => format!("{name}={}", limit.rate),
            }
        });
        (!self.0.is_empty()).then(|| Vec::from_iter(entries).join(","))
    }

    /// Returns the limits that an operator has neither lifted nor raised.
    #[must_use]
    pub fn holding(&self, brakes: &Brakes) -> Self {
        let mut holding = self.clone();
        holding
            .0
            .retain(|target, limit| in_force(brakes, target.as_ref()).is_some_and(|rate| rate <= limit.rate));
        holding
    }

    /// Returns an operator's limit of a part, or with `None` of the whole group.
    pub fn operators_limit(&self, brakes: &Brakes, target: Option<&Part>) -> Option<u64> {
        let rate = in_force(brakes, target)?;
        match self.0.get(&target.cloned()) {
            Some(limit) if limit.rate == rate => limit.covered,
            _ => Some(rate),
        }
    }

    /// Returns the brakes that an operator has put on parts.
    pub fn operators_parts(&self, brakes: &Brakes) -> BTreeMap<Part, PartBrake> {
        let mut parts = brakes.parts.clone();
        parts.retain(|part, brake| {
            brake.records_per_second = self.operators_limit(brakes, Some(part));
            *brake != PartBrake::default()
        });
        parts
    }

    fn write(&self, values: &mut Values) {
        values.remove(Self::SETTING);
        values.extend(self.text().map(|text| (Self::SETTING.to_owned(), text)));
    }

    /// Replaces the limits of the former file in a group's own settings. Of the file's limit and an operator's, the lower
    /// one holds. The error says that the group would have too many parts with a brake.
    pub(crate) fn replace(mut self, group: &str, values: &mut Values) -> Result<(), String> {
        let former = Self::of(values);
        let before = Brakes::of(values);
        let mut parts: BrakedParts = before.parts.clone();
        for target in BTreeSet::from_iter(former.0.keys().chain(self.0.keys()).cloned()) {
            let of_operator = former.operators_limit(&before, target.as_ref());
            let of_file = self.0.get_mut(&target).map(|limit| {
                limit.covered = of_operator.filter(|rate| *rate >= limit.rate);
                limit.rate
            });
            let rate = of_file.into_iter().chain(of_operator).min();
            if let Some(part) = target {
                parts.entry(part).or_default().records_per_second = rate;
            } else {
                values.remove(Brakes::RATE);
                values.extend(rate.map(|rate| (Brakes::RATE.to_owned(), rate.to_string())));
            }
        }
        self.write(values);
        braked_parts::write(group, values, parts)
    }

    /// Records in a group's own settings that an operator has just set these limits, even to the value that a file has.
    pub(crate) fn note_operator(values: &mut Values, targets: impl IntoIterator<Item = Target>) {
        let mut limits = Self::of(values);
        let brakes = Brakes::of(values);
        for target in targets {
            if let Some(limit) = limits.0.get_mut(&target) {
                limit.covered = in_force(&brakes, target.as_ref()).filter(|rate| *rate == limit.rate);
            }
        }
        limits.write(values);
    }
}
