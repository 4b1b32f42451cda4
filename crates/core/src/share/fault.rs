//! Bugs that the simulator plants to test its oracles. Without the feature `planted-faults` none can be set.

/// One broken rule of share groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareFault {
    /// In key order, a lost connection frees its member's records.
    DisconnectUnlocks,
    /// In key order, locks are not journaled.
    LocksNotJournaled,
    /// A slot's position is dropped when the start offset moves.
    ResumeDropped,
    /// A response does not wait for its journal entries.
    RespondsEarly,
    /// Any member can acknowledge a locked record.
    HolderUnchecked,
    /// A record is finished when its dead letter is begun.
    LetterNotAwaited,
    /// The log is not scanned while a record is queued.
    ScanWaitsForQueue,
    /// A released record is free at once.
    BackoffIgnored,
    /// Every record at the delivery limit becomes a dead letter.
    OutageIgnored,
    /// In upstream mode, Kafka gets the offset after the last delivered record.
    ReachedMirrored,
    /// In upstream mode, the placeholder leaves Kafka's group after it has joined.
    PlaceholderLeaves,
    /// The later records of a key that waits for a retry are queued in its slot.
    WaitingKeyOvertaken,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Planted {
    #[cfg(feature = "planted-faults")]
    fault: Option<ShareFault>,
}

impl Planted {
    #[cfg(feature = "planted-faults")]
    pub(super) fn is(self, fault: ShareFault) -> bool {
        self.fault == Some(fault)
    }

    #[cfg(not(feature = "planted-faults"))]
    pub(super) fn is(self, _: ShareFault) -> bool {
        false
    }
}

impl super::Shares<'_> {
    /// Breaks a rule on purpose.
    #[cfg(feature = "planted-faults")]
    pub fn plant(&mut self, fault: ShareFault) {
        self.all.planted.fault = Some(fault);
    }

    /// Returns whether a fault is planted; always `false` in a shipped program.
    pub fn has_fault(&self, fault: ShareFault) -> bool {
        self.all.planted.is(fault)
    }
}

impl super::ShareGroups {
    /// Returns whether a fault is planted; always `false` in a shipped program.
    pub fn has_fault(&self, fault: ShareFault) -> bool {
        self.planted.is(fault)
    }
}
