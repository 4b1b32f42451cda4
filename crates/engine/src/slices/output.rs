//! The batches of a response to a filtered read.
//!
//! Records leave in the codec and framing that their batch has in the log, so a client that can read the log can read them.

use anabranch_wire::batch::{Encoding, Gather, merge_and_encode};
use bytes::Bytes;

/// Collects batches, and compresses each run of them that has one codec.
pub(super) struct Output {
    pieces: Vec<Bytes>,
    run: Gather,
    codec: Encoding,
    new_run: fn() -> Gather,
}

impl Output {
    /// Creates the output for the slice with these id bits. Without any, batches keep their leader epochs.
    pub(super) fn new(id_bits: i64) -> Self {
        let new_run = if id_bits == 0 {
            Gather::with_epochs
        } else {
            Gather::default
        };
        Self {
            pieces: Vec::new(),
            run: new_run(),
            codec: Encoding::NONE,
            new_run,
        }
    }

    /// Returns the place for a batch that is to be compressed with `codec`, or with none to leave as it is.
    pub(super) fn run(&mut self, codec: Encoding) -> &mut Gather {
        if codec != self.codec {
            self.end_run();
            self.codec = codec;
        }
        &mut self.run
    }

    fn end_run(&mut self) {
        let run = std::mem::replace(&mut self.run, (self.new_run)()).into_pieces();
        match &run[..] {
            _ if self.codec == Encoding::NONE => self.pieces.extend(run),
            [only] => self.pieces.push(merge_and_encode(only, self.codec).into()),
            all => self
                .pieces
                .push(merge_and_encode(&all.concat(), self.codec).into()),
        }
    }

    pub(super) fn into_pieces(mut self) -> Vec<Bytes> {
        self.end_run();
        self.pieces
    }
}
