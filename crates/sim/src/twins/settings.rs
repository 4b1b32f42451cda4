//! The settings of a twin's broker and group: those of its application, and those of `--set`.

use std::fmt;
use std::str::FromStr;

use anabranch_core::config::{self, Values};
use anyhow::{Context, Error, Result};

use super::application::Application;
use super::run::Twin;

const MERGE_DELAY: &str = "elastic.merge.delay.ms";
pub(super) const QUIET_WAIT: &str = "elastic.quiet.wait.ms";
pub(super) const STANDING: &str = "elastic.split.standing";

/// A setting of the elastic twin's group. One that groups cannot have goes to the brokers of both twins.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    key: String,
    value: String,
}

impl FromStr for Setting {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parts = text.split_once('=');
        let (key, value) = parts.with_context(|| format!("{text:?} has no value; write KEY=VALUE"))?;
        Ok(Self::new(key.trim(), value.trim()))
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}={}", self.key, self.value)
    }
}

impl Setting {
    pub(super) fn new(key: &str, value: &str) -> Self {
        Self {
            key: key.to_owned(),
            value: value.to_owned(),
        }
    }

    /// Adds the setting to an application, whose merge deadline follows a new merge delay.
    pub(super) fn apply(&self, application: &mut Application) {
        if self.key == MERGE_DELAY
            && let Ok(delay_ms) = self.value.parse::<f64>()
        {
            application.merge_delay_s = Some(delay_ms / 1e3);
        }
        application.settings.push(self.clone());
    }
}

impl Application {
    /// Returns whether the operator has asked that no member reads a backlog's slice beside a quiet partition.
    pub(super) fn never_mixes(&self) -> bool {
        let last = self.settings.iter().rfind(|setting| setting.key == QUIET_WAIT);
        last.is_some_and(|setting| setting.value == "0")
    }

    /// Returns whether the operator has asked for a standing split.
    pub(super) fn is_standing(&self) -> bool {
        let last = self.settings.iter().rfind(|setting| setting.key == STANDING);
        last.is_some_and(|setting| setting.value == "true")
    }
}

/// All values of one twin that are not the defaults.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Overrides {
    pub(super) broker: Values,
    pub(super) group: Values,
    pub(super) fault: Option<anabranch_core::cursor::Fault>,
}

impl Overrides {
    pub(super) fn of(application: &Application, twin: Twin) -> Self {
        let mut overrides = Self {
            fault: application.fault,
            ..Self::default()
        };
        let group = &mut overrides.group;
        if twin == Twin::Off {
            group.insert("elastic.mode".into(), "off".into());
        } else {
            group.insert("elastic.order".into(), "key".into());
        }
        if let Some(delay_s) = application.merge_delay_s {
            group.insert(MERGE_DELAY.into(), format!("{:.0}", delay_s * 1e3));
        }
        overrides.with(&application.settings, twin)
    }

    /// Adds settings. The last value of a key wins.
    pub(super) fn with(mut self, settings: &[Setting], twin: Twin) -> Self {
        for Setting { key, value } in settings {
            if config::find(config::Scope::Group, key).is_err() {
                self.broker.insert(key.clone(), value.clone());
            } else if twin == Twin::Elastic {
                self.group.insert(key.clone(), value.clone());
            }
        }
        self
    }
}
