//! A member without timers of its own: it speaks KIP-848 and does everything the moment it can be done, so that what
//! remains of a measured time is the broker's.

use super::backlog::identity;
use anabranch_peer::{Member, Told};
use anyhow::{Result, bail};
use std::time::Duration;

/// The group of all raw members.
pub(crate) const GROUP: &str = "raw";

/// A member of [`GROUP`] that reads partition 0 of a topic; what it has read counts as worked off.
pub(crate) struct RawMember(Member);

impl RawMember {
    /// Connects, and joins the group.
    pub(crate) fn join(address: &str, topic: &str, id: &str) -> Result<Self> {
        let mut member = Self::connect(address, topic, id)?;
        member.beat()?;
        Ok(member)
    }

    /// Connects and does not join yet; the first [`Self::beat`] does.
    pub(crate) fn connect(address: &str, topic: &str, id: &str) -> Result<Self> {
        Ok(Self(Member::connect(address, GROUP, topic, id)?))
    }

    /// A heartbeat. What it is to give up it does at once; the next heartbeat says so.
    pub(crate) fn beat(&mut self) -> Result<()> {
        match self.0.beat()? {
            Told::GoOn | Told::Take => {}
            Told::GiveUp => {
                self.commit()?;
                self.0.give_up();
            }
            Told::Expelled => bail!("a member was expelled"),
        }
        Ok(())
    }

    /// Leaves the group.
    pub(crate) fn leave(self) -> Result<()> {
        Ok(self.0.leave()?)
    }

    /// Reads what is there for it, at most about so many bytes: key and number of each record. Nothing if it holds nothing,
    /// or has no position yet.
    pub(crate) fn read(&mut self, bytes_max: i32) -> Result<Vec<(u32, u32)>> {
        let mut last = None;
        let came = self.0.read(bytes_max, Duration::ZERO, |offset, record| {
            last = Some(offset);
            record.value.and_then(identity)
        })?;
        if let Some(last) = last {
            self.0.done(last);
        }
        Ok(came)
    }

    /// Commits what it has read, if that is news.
    pub(crate) fn commit(&mut self) -> Result<()> {
        self.0.commit()?;
        Ok(())
    }
}
