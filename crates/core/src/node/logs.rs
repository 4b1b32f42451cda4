//! The logs by id. Every change goes through here, so that a snapshot in progress gets the log as it was.

use std::collections::BTreeMap;
use std::collections::btree_map::{Entry, ValuesMut};
use std::ops::Deref;

use crate::capture::{Capture, Piece};
use crate::ids::LogId;
use crate::log::{Log, TransactionsImage};

pub(super) type LogsCapture = Capture<LogId, Option<Box<TransactionsImage>>>;

#[derive(Debug)]
pub(super) struct Logs {
    map: BTreeMap<LogId, Log>,
    pub(super) capture: Option<LogsCapture>,
}

pub(super) fn piece(log: &Log) -> Piece<Option<Box<TransactionsImage>>> {
    Piece {
        count: 1,
        bytes: Piece::of(|e| log.put(e)).bytes,
        extra: log.transactions_image().map(Box::new),
    }
}

impl Deref for Logs {
    type Target = BTreeMap<LogId, Log>;

    fn deref(&self) -> &Self::Target {
        &self.map
    }
}

impl Logs {
    pub(super) fn new(map: BTreeMap<LogId, Log>) -> Self {
        Self { map, capture: None }
    }

    pub(super) fn get_mut(&mut self, id: &LogId) -> Option<&mut Log> {
        self.before_change(id);
        self.map.get_mut(id)
    }

    pub(super) fn entry(&mut self, id: LogId) -> Entry<'_, LogId, Log> {
        self.before_change(&id);
        self.map.entry(id)
    }

    pub(super) fn remove(&mut self, id: &LogId) -> Option<Log> {
        self.before_change(id);
        self.map.remove(id)
    }

    pub(super) fn values_mut(&mut self) -> ValuesMut<'_, LogId, Log> {
        self.advance_capture(&mut { usize::MAX });
        self.map.values_mut()
    }

    /// See [`Capture::advance`].
    pub(super) fn advance_capture(&mut self, work: &mut usize) -> bool {
        let capture = self.capture.as_mut();
        capture.is_none_or(|capture| capture.advance(&self.map, work, |_, log| piece(log)))
    }

    fn before_change(&mut self, id: &LogId) {
        if let Some(capture) = &mut self.capture {
            capture.before_change(id, || self.map.get(id).map(piece));
        }
    }
}
