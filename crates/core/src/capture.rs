//! Encodes a map as it was at one moment, in portions between which it may change.
//!
//! The portions go through the keys in order. A value that is about to change before they get there is encoded at once.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound;

use crate::codec::Encoder;

/// So many encoded bytes count as one more unit of work.
const BYTES_PER_UNIT: usize = 16;

/// What one value of the map adds to a list.
#[derive(Debug)]
pub(crate) struct Piece<X> {
    /// Elements of the list.
    pub(crate) count: usize,
    pub(crate) bytes: Vec<u8>,
    /// What is encoded later.
    pub(crate) extra: X,
}

impl Piece<()> {
    /// Returns the piece of one element.
    pub(crate) fn of(put: impl FnOnce(&mut Encoder)) -> Self {
        let mut e = Encoder::new();
        put(&mut e);
        Self {
            count: 1,
            bytes: e.into_bytes(),
            extra: (),
        }
    }
}

/// The pieces of a map as it was when this was made.
#[derive(Debug)]
pub(crate) struct Capture<K, X = ()> {
    /// The last key that a portion has passed.
    passed: Option<K>,
    is_complete: bool,
    /// Keys that changed before a portion passed them; `None` if they were not in the map.
    early: BTreeMap<K, Option<Piece<X>>>,
    portions: Vec<Vec<(K, Piece<X>)>>,
}

impl<K, X> Default for Capture<K, X> {
    fn default() -> Self {
        Self {
            passed: None,
            is_complete: false,
            early: BTreeMap::new(),
            portions: Vec::new(),
        }
    }
}

impl<K: Ord + Clone, X> Capture<K, X> {
    /// To be called before the value of `key` is changed, inserted or removed. `piece` encodes it, if it exists.
    pub(crate) fn before_change<Q>(&mut self, key: &Q, piece: impl FnOnce() -> Option<Piece<X>>)
    where
        K: Borrow<Q>,
        Q: Ord + ToOwned<Owned = K> + ?Sized,
    {
        let is_passed = self.is_complete || self.passed.as_ref().is_some_and(|passed| key <= passed.borrow());
        if !is_passed && !self.early.contains_key(key) {
            self.early.insert(key.to_owned(), piece());
        }
    }

    /// Encodes further values until `work` is used up: a unit for each, and more for large ones. Returns whether all are done.
    pub(crate) fn advance<V>(
        &mut self,
        map: &BTreeMap<K, V>,
        work: &mut usize,
        piece: impl Fn(&K, &V) -> Piece<X>,
    ) -> bool {
        if self.is_complete {
            return true;
        }
        let from = self.passed.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
        let (mut portion, mut last) = (Vec::new(), None);
        self.is_complete = true;
        for (key, value) in map.range::<K, _>((from, Bound::Unbounded)) {
            if *work == 0 {
                self.is_complete = false;
                break;
            }
            *work -= 1;
            last = Some(key);
            if !self.early.contains_key(key) {
                let piece = piece(key, value);
                *work = work.saturating_sub(piece.bytes.len() / BYTES_PER_UNIT);
                portion.push((key.clone(), piece));
            }
        }
        if let Some(last) = last {
            self.passed = Some(last.clone());
            self.portions.push(portion);
        }
        self.is_complete
    }

    /// Writes the list of a complete capture, and returns the extras in the order of their keys.
    pub(crate) fn put(self, e: &mut Encoder) -> Vec<X> {
        debug_assert!(self.is_complete);
        let early = self
            .early
            .into_iter()
            .filter_map(|(key, piece)| Some((key, piece?)));
        let mut pieces: Vec<_> = self.portions.into_iter().flatten().chain(early).collect();
        pieces.sort_by(|(one, _), (other, _)| one.cmp(other));
        e.len(pieces.iter().map(|(_, piece)| piece.count).sum());
        let put = |(_, piece): (K, Piece<X>)| {
            e.raw(&piece.bytes);
            piece.extra
        };
        pieces.into_iter().map(put).collect()
    }
}
