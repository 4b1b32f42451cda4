//! The brakes on single keys, topics and partitions of a group, and their text in its settings.
//!
//! A setting is a list of `PART=suspended`, `PART=suspended@END_MS` and `PART=RECORDS_PER_SECOND`.
//! Stored keys are percent-encoded. A user may
//! also give one in hexadecimal, as [`key_text`] writes it.

use std::collections::BTreeMap;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, percent_encode};

use super::brakes::Brakes;
use crate::config::Values;
use crate::key_text;

const SUSPENDED: &str = "suspended";

/// The bytes of a key that its entry has as `%XX`.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

/// A part of what a group reads.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// The records of all topics whose ordering key has this value.
    Key(Vec<u8>),
    /// All partitions of a topic, by its name.
    Topic(String),
    /// One partition of a topic.
    Partition(String, i32),
}

/// The brakes on one [`Part`]. The default is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PartBrake {
    /// Whether no member gets its records.
    pub is_suspended: bool,
    /// When the suspension ends by itself, in milliseconds since 1970.
    pub until_ms: Option<i64>,
    /// The most of its records that all members together get in a second; at least 1.
    pub records_per_second: Option<u64>,
}

pub(crate) type BrakedParts = BTreeMap<Part, PartBrake>;

impl Part {
    /// The most parts of one group that can have a brake.
    pub const MAX: usize = 64;
    /// The longest key that can have one, in bytes.
    pub const KEY_BYTES_MAX: usize = 256;

    /// Returns the value of a key; `None` for a topic or a partition.
    pub fn key(&self) -> Option<&[u8]> {
        match self {
            Self::Key(value) => Some(value),
            Self::Topic(_) | Self::Partition(..) => None,
        }
    }

    /// Returns the name of a topic, or of a partition's topic; `None` for a key.
    pub fn topic(&self) -> Option<&str> {
        match self {
            Self::Key(_) => None,
            Self::Topic(name) | Self::Partition(name, _) => Some(name),
        }
    }

    /// Returns whether it has all records of a partition.
    pub fn covers(&self, topic: &str, partition: i32) -> bool {
        match self {
            Self::Key(_) => false,
            Self::Topic(name) => name == topic,
            Self::Partition(name, number) => name == topic && *number == partition,
        }
    }

    pub(super) fn setting(&self) -> &'static str {
        self.key().map_or(Brakes::TOPICS, |_| Brakes::KEYS)
    }

    fn encode(&self) -> String {
        match self {
            Self::Key(value) => percent_encode(value, ESCAPED).to_string(),
            Self::Topic(name) => name.clone(),
            Self::Partition(name, number) => format!("{name}:{number}"),
        }
    }

    /// Returns the text that [`Self::from_given`] reads as this part.
    pub(super) fn given_text(&self) -> String {
        let Some(key) = self.key() else {
            return self.encode();
        };
        let escapes = [('%', "%25"), (',', "%2C"), ('=', "%3D"), (' ', "%20")].into_iter();
        escapes.fold(key_text::word(key), |text, (plain, escaped)| {
            text.replace(plain, escaped)
        })
    }

    /// Reads the part in an entry that a user has written.
    pub(super) fn from_given(setting: &str, text: &str) -> Result<Self, String> {
        if setting != Brakes::KEYS {
            return Self::decode(setting, text);
        }
        let is_value =
            |rest: &str| rest.starts_with(SUSPENDED) || rest.starts_with(|c: char| c.is_ascii_digit());
        if text.contains(char::is_control) || text.split('=').skip(1).map(str::trim_start).any(is_value) {
            return Err(format!(
                "{text:?} would be one key; put a comma between two entries, or write = in a key as %3D"
            ));
        }
        key_text::from_hex(text).map_or_else(|| Self::decode(setting, text), Self::of_key)
    }

    fn of_key(value: Vec<u8>) -> Result<Self, String> {
        if value.len() > Self::KEY_BYTES_MAX {
            return Err(format!("a key may have at most {} bytes", Self::KEY_BYTES_MAX));
        }
        Ok(Self::Key(value))
    }

    fn decode(setting: &str, text: &str) -> Result<Self, String> {
        if setting == Brakes::KEYS {
            return Self::of_key(percent_decode_str(text).collect());
        }
        let is_name = |name: &str| {
            !name.is_empty()
                && name
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(&byte))
        };
        let part = match text.split_once(':') {
            Some((name, number)) => {
                let number = number.parse().ok().filter(|number| *number >= 0);
                number.map(|number| Self::Partition(name.to_owned(), number))
            }
            None => Some(Self::Topic(text.to_owned())),
        };
        part.filter(|part| part.topic().is_some_and(is_name))
            .ok_or_else(|| format!("{text:?} is neither TOPIC nor TOPIC:PARTITION"))
    }
}

/// Reads a stored value of [`Brakes::KEYS`] or [`Brakes::TOPICS`].
pub(crate) fn parse(setting: &str, text: &str) -> Result<BrakedParts, String> {
    parse_entries(text, |part| Part::decode(setting, part))
}

/// Reads a value that a user gives to one of those settings. The error says what is allowed.
pub(crate) fn parse_given(setting: &str, text: &str) -> Result<BrakedParts, String> {
    parse_entries(text, |part| Part::from_given(setting, part))
}

fn parse_entries(text: &str, part_of: impl Fn(&str) -> Result<Part, String>) -> Result<BrakedParts, String> {
    let form = || format!("each entry must end in ={SUSPENDED}, or in = and at least 1 record a second");
    let mut parts = BrakedParts::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let (part, value) = entry.rsplit_once('=').ok_or_else(form)?;
        let brake = parts.entry(part_of(part.trim())?).or_default();
        if let Some(end) = value.trim().strip_prefix(SUSPENDED) {
            let until_ms = end.strip_prefix('@').and_then(|ms| ms.parse().ok());
            let until_ms = until_ms.filter(|until_ms| *until_ms > 0);
            if until_ms.is_none() && !end.is_empty() {
                return Err(form());
            }
            *brake = brake.with(PartBrake {
                is_suspended: true,
                until_ms,
                records_per_second: None,
            });
        } else {
            let rate = value
                .trim()
                .parse()
                .ok()
                .filter(|rate| *rate > 0)
                .ok_or_else(form)?;
            if brake.records_per_second.replace(rate).is_some() {
                return Err("it must not have two limits for one key, topic or partition".to_owned());
            }
        }
        if parts.len() > Part::MAX {
            return Err(format!(
                "it may name at most {} keys, topics and partitions",
                Part::MAX
            ));
        }
    }
    Ok(parts)
}

/// Checks the number of parts that a group would have with a brake.
pub(crate) fn check_count(group: &str, count: usize) -> Result<(), String> {
    if count <= Part::MAX {
        return Ok(());
    }
    Err(format!(
        "group {group:?} would have brakes on {count} keys, topics and partitions, and can have them on at most {}; \
         name fewer, or lift some first",
        Part::MAX
    ))
}

/// Reads both settings, whose syntax was checked.
pub(super) fn read(values: &Values) -> BrakedParts {
    let each = [Brakes::KEYS, Brakes::TOPICS].into_iter();
    each.filter_map(|setting| parse(setting, values.get(setting)?).ok())
        .flatten()
        .collect()
}

/// Returns parts as the value of their setting.
fn text_of<'a>(parts: impl Iterator<Item = (&'a Part, &'a PartBrake)>) -> String {
    let mut entries = Vec::new();
    for (part, brake) in parts {
        let name = part.encode();
        let end = brake.until_ms.map(|ms| format!("@{ms}")).unwrap_or_default();
        entries.extend(brake.is_suspended.then(|| format!("{name}={SUSPENDED}{end}")));
        entries.extend(brake.records_per_second.map(|rate| format!("{name}={rate}")));
    }
    entries.join(",")
}

/// Replaces the brakes of all parts in a group's own settings. The error says that they are too many.
pub(crate) fn write(group: &str, values: &mut Values, mut parts: BrakedParts) -> Result<(), String> {
    parts.retain(|_, brake| *brake != PartBrake::default());
    check_count(group, parts.len())?;
    let before = read(values);
    for setting in [Brakes::KEYS, Brakes::TOPICS] {
        let text_in =
            |parts: &BrakedParts| text_of(parts.iter().filter(|(part, _)| part.setting() == setting));
        let text = text_in(&parts);
        if text != text_in(&before) {
            values.remove(setting);
            values.extend((!text.is_empty()).then(|| (setting.to_owned(), text)));
        }
    }
    Ok(())
}

/// Adds brakes to a group's own settings. It lifts none: of two limits the lower one holds, and of two ends the later.
/// Fails as [`write()`] does.
pub(crate) fn append(group: &str, values: &mut Values, added: BrakedParts) -> Result<(), String> {
    let mut parts = read(values);
    for (part, added) in added {
        let brake = parts.entry(part).or_default();
        *brake = brake.with(added);
    }
    write(group, values, parts)
}

impl PartBrake {
    /// Returns the brakes that hold if another's are added to these.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        let limits = [self.records_per_second, other.records_per_second];
        let suspensions = [self, other].into_iter().filter(|brake| brake.is_suspended);
        let latest = suspensions.max_by_key(|brake| brake.until_ms.unwrap_or(i64::MAX));
        Self {
            is_suspended: latest.is_some(),
            until_ms: latest.and_then(|brake| brake.until_ms),
            records_per_second: limits.into_iter().flatten().min(),
        }
    }
}

impl Brakes {
    /// Reads a value that a user gives to [`Self::KEYS`] or [`Self::TOPICS`]. One that is not valid has no parts.
    pub fn given_parts(setting: &str, text: &str) -> BTreeMap<Part, PartBrake> {
        parse_given(setting, text).unwrap_or_default()
    }

    /// Reads a stored value of [`Self::KEYS`] or [`Self::TOPICS`]. One that is not valid has no parts.
    pub fn parts_in(setting: &str, text: &str) -> BTreeMap<Part, PartBrake> {
        parse(setting, text).unwrap_or_default()
    }

    /// Returns keys as a value of [`Self::KEYS`], or topics and partitions as one of [`Self::TOPICS`].
    pub fn parts_text(parts: &BTreeMap<Part, PartBrake>) -> String {
        text_of(parts.iter())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_part_is_read_as_it_was_written_and_leaves_nothing_behind() {
        let keys = [
            &b""[..],
            b"acme",
            b" a,b=c%20 ",
            "z\u{fc}rich".as_bytes(),
            b"\xff\0",
            b"0xab",
        ];
        let mut parts = keys.map(|key| Part::Key(key.to_vec())).to_vec();
        parts.extend([Part::Topic("t".to_owned()), Part::Partition("t".to_owned(), 2)]);
        let brake = PartBrake {
            is_suspended: true,
            until_ms: None,
            records_per_second: Some(10),
        };
        let mut values = Values::new();
        let all = |brake| BrakedParts::from_iter(parts.iter().map(|part| (part.clone(), brake)));
        write("g", &mut values, all(brake)).unwrap();
        assert_eq!(values[Brakes::TOPICS], "t=suspended,t=10,t:2=suspended,t:2=10");
        assert_eq!(read(&values), all(brake));
        write("g", &mut values, all(PartBrake::default())).unwrap();
        assert!(values.is_empty());
        for part in &parts {
            assert_eq!(
                Part::from_given(part.setting(), &part.given_text()).as_ref(),
                Ok(part)
            );
        }
    }

    #[test]
    fn two_entries_without_a_comma_are_rejected_unless_they_are_stored() {
        for text in [
            "a=10\nb=5",
            "a=10 b=5",
            "a = 10; b = 5",
            "a=suspended b=5",
            "a\nb=5",
        ] {
            let why = parse_given(Brakes::KEYS, text).unwrap_err();
            assert!(why.contains("put a comma between"), "{text}: {why}");
            assert_eq!(parse(Brakes::KEYS, text).unwrap().len(), 1);
        }
        assert_eq!(
            parse_given(Brakes::KEYS, "YQ===10,\n  id=x=5,\n").unwrap().len(),
            2
        );
    }

    #[test]
    fn appending_lifts_no_brake() {
        let mut values = Values::from([(Brakes::KEYS.to_owned(), "a=suspended,b=5,c=5".to_owned())]);
        append(
            "g",
            &mut values,
            Brakes::parts_in(Brakes::KEYS, "a=7,b=9,c=2,d=1"),
        )
        .unwrap();
        assert_eq!(values[Brakes::KEYS], "a=suspended,a=7,b=5,c=2,d=1");
        let ends = "a=suspended@9,b=suspended@9,b=suspended@8";
        append("g", &mut values, Brakes::parts_in(Brakes::KEYS, ends)).unwrap();
        assert_eq!(values[Brakes::KEYS], "a=suspended,a=7,b=suspended@9,b=5,c=2,d=1");
    }

    #[test]
    fn a_wrong_entry_names_what_is_allowed() {
        let many = Vec::from_iter((0..=Part::MAX).map(|number| format!("t:{number}=1"))).join(",");
        for (text, expected) in [
            ("t", "=suspended"),
            ("t=0", "at least 1"),
            ("t=suspended@soon", "=suspended"),
            ("t=1,t=2", "two limits"),
            ("t:-1=suspended", "TOPIC:PARTITION"),
            ("a b=suspended", "TOPIC:PARTITION"),
            (&many, "at most 64"),
        ] {
            assert!(
                parse(Brakes::TOPICS, text).unwrap_err().contains(expected),
                "{text}"
            );
        }
    }
}
