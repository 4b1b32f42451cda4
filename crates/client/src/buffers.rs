//! The memory of responses. That of the largest is used again.
//!
//! A node copies each such response into small pieces for its cache. Those would settle in the hole that the last response
//! has left, so the heap would grow for the next one, by tens of megabytes in all.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;

/// Memory that is reserved for a response before it arrives.
const RESERVED_BYTES_MAX: usize = 9 << 20;

/// A response of this size gets a buffer of [`RESERVED_BYTES_MAX`], which is used again.
const LARGE_BYTES: usize = 2 << 20;

/// Buffers that are kept: as many as a node has loads in flight to one broker.
const SPARE_MAX: usize = 3;

/// The buffers of all connections.
pub(crate) static BUFFERS: Buffers = Buffers(Mutex::new(Vec::new()));

/// Large buffers that are not in use.
pub(crate) struct Buffers(Mutex<Vec<Vec<u8>>>);

/// A large buffer that goes back when the last part of its response is dropped.
struct Lent {
    bytes: Vec<u8>,
    home: &'static Buffers,
}

impl Buffers {
    /// Returns an empty buffer for a response that claims so many bytes. Beyond a limit it has to grow with those that arrive.
    pub(crate) fn take(&self, length: usize) -> Vec<u8> {
        if length < LARGE_BYTES {
            return Vec::with_capacity(length);
        }
        let spare = self.0.lock().unwrap_or_else(PoisonError::into_inner).pop();
        spare.unwrap_or_else(|| Vec::with_capacity(RESERVED_BYTES_MAX))
    }

    /// Turns a buffer of [`Self::take`] into a response.
    pub(crate) fn freeze(&'static self, bytes: Vec<u8>) -> Bytes {
        if bytes.capacity() == RESERVED_BYTES_MAX {
            Bytes::from_owner(Lent { bytes, home: self })
        } else {
            bytes.into()
        }
    }
}

impl AsRef<[u8]> for Lent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for Lent {
    fn drop(&mut self) {
        let mut spare = self.home.0.lock().unwrap_or_else(PoisonError::into_inner);
        if spare.len() < SPARE_MAX {
            self.bytes.clear();
            spare.push(std::mem::take(&mut self.bytes));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_large_buffers_come_back_empty_once_no_part_of_their_response_is_left() {
        static OWN: Buffers = Buffers(Mutex::new(Vec::new()));
        let spare = || OWN.0.lock().unwrap().len();
        let response = |length| {
            let mut buffer = OWN.take(length);
            assert!(buffer.is_empty());
            buffer.resize(length, 7);
            OWN.freeze(buffer)
        };
        drop([LARGE_BYTES - 1, RESERVED_BYTES_MAX + 1].map(response));
        let part = response(LARGE_BYTES).slice(..1);
        let place = part.as_ptr();
        assert_eq!(spare(), 0);
        drop(part);
        assert_eq!(spare(), 1);
        let all = [LARGE_BYTES; SPARE_MAX + 1].map(response);
        assert_eq!((all[0].as_ptr(), spare()), (place, 0));
        drop(all);
        assert_eq!(spare(), SPARE_MAX);
    }
}
