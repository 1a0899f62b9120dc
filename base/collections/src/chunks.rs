//! A sequence that is stored in vectors of bounded length, so that an insertion or a removal moves few items.
//!
//! It knows nothing of keys: the caller finds a [`Position`] with a comparison.

use std::{cmp::Ordering, slice, vec};

/// The most items in a chunk. A longer chunk moves more items when it changes, and a shorter one makes the list of
/// chunks longer.
const CHUNK_MAX: usize = if cfg!(test) { 8 } else { 128 };

/// The place of an item, or the place after the last item of a chunk. Any change of the sequence invalidates it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Position {
    chunk: usize,
    index: usize,
}

impl Position {
    /// Returns the place after the item at this one.
    pub(crate) fn after(self) -> Self {
        Self { index: self.index + 1, ..self }
    }
}

/// No chunk is empty, two adjacent chunks hold more than `CHUNK_MAX / 2` items, and every vector is about half full or
/// more. Callers that account for their memory rely on this.
#[derive(Clone)]
pub(crate) struct Chunks<T> {
    chunks: Vec<Vec<T>>,
    len: usize,
}

impl<T> Chunks<T> {
    pub(crate) const fn new() -> Self {
        Self { chunks: Vec::new(), len: 0 }
    }

    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn first(&self) -> Option<Position> {
        (self.len > 0).then_some(Position::default())
    }

    pub(crate) fn last(&self) -> Option<Position> {
        let index = self.chunks.last()?.len() - 1;
        Some(Position { chunk: self.chunks.len() - 1, index })
    }

    /// Returns the place after the last item.
    pub(crate) fn end(&self) -> Position {
        self.last().map_or(Position::default(), Position::after)
    }

    /// Returns the place of the item that `compare` finds equal, or as an error the place to insert it at.
    pub(crate) fn search(&self, compare: impl Fn(&T) -> Ordering) -> Result<Position, Position> {
        let Some((_, later)) = self.chunks.split_first() else { return Err(Position::default()) };
        // In a long sequence of offsets or times, most searches are for the newest.
        let chunk = match later.last() {
            Some(last) if compare(&last[0]).is_gt() => later.partition_point(|chunk| compare(&chunk[0]).is_le()),
            _ => later.len(),
        };
        match self.chunks[chunk].binary_search_by(compare) {
            Ok(index) => Ok(Position { chunk, index }),
            Err(index) => Err(Position { chunk, index }),
        }
    }

    pub(crate) fn get(&self, at: Position) -> &T {
        &self.chunks[at.chunk][at.index]
    }

    pub(crate) fn get_mut(&mut self, at: Position) -> &mut T {
        &mut self.chunks[at.chunk][at.index]
    }

    pub(crate) fn insert(&mut self, mut at: Position, item: T) -> &mut T {
        if self.chunks.is_empty() {
            self.chunks = vec![Vec::new()];
        } else if self.chunks[at.chunk].len() == CHUNK_MAX {
            let upper = self.chunks[at.chunk].split_off(CHUNK_MAX / 2);
            // Ascending keys would otherwise leave every chunk half empty.
            self.chunks[at.chunk].shrink_to_fit();
            self.chunks.insert(at.chunk + 1, upper);
            if at.index > CHUNK_MAX / 2 {
                at = Position { chunk: at.chunk + 1, index: at.index - CHUNK_MAX / 2 };
            }
        }
        self.len += 1;
        self.chunks[at.chunk].insert(at.index, item);
        self.get_mut(at)
    }

    pub(crate) fn remove(&mut self, at: Position) -> T {
        let item = self.chunks[at.chunk].remove(at.index);
        self.len -= 1;
        self.merge(at.chunk);
        item
    }

    pub(crate) fn retain(&mut self, keep: &mut dyn FnMut(&mut T) -> bool) {
        self.len = 0;
        for mut chunk in std::mem::take(&mut self.chunks) {
            chunk.retain_mut(&mut *keep);
            self.push_chunk(chunk);
        }
    }

    /// Removes and returns the items from `at` on.
    pub(crate) fn split_off(&mut self, at: Position) -> Self {
        let mut upper = Self::new();
        let mut moved = self.chunks.split_off(at.chunk).into_iter();
        let Some(mut divided) = moved.next() else { return upper };
        upper.push_chunk(divided.split_off(at.index));
        for chunk in moved {
            upper.push_chunk(chunk);
        }
        self.len -= upper.len + divided.len();
        self.push_chunk(divided);
        upper
    }

    fn push_chunk(&mut self, chunk: Vec<T>) {
        self.len += chunk.len();
        self.chunks.push(chunk);
        self.merge(self.chunks.len() - 1);
    }

    /// Restores the rules of the type after `chunk` has become shorter.
    fn merge(&mut self, chunk: usize) {
        for upper in [chunk + 1, chunk] {
            if (1..self.chunks.len()).contains(&upper) {
                let low = self.chunks[upper - 1].len();
                let high = self.chunks[upper].len();
                if low == 0 || high == 0 || low + high <= CHUNK_MAX / 2 {
                    let mut items = self.chunks.remove(upper);
                    self.chunks[upper - 1].append(&mut items);
                }
            }
        }
        if self.chunks.len() == 1 && self.chunks[0].is_empty() {
            self.chunks = Vec::new();
        }
        if let Some(shorter) = self.chunks.get_mut(chunk) {
            release_unused(shorter);
        }
        if let Some(previous) = self.chunks.get_mut(chunk.wrapping_sub(1)) {
            release_unused(previous);
        }
        release_unused(&mut self.chunks);
    }

    pub(crate) fn iter(&self) -> Items<'_, T> {
        Walk { front: [].iter(), middle: self.chunks.iter(), back: [].iter() }
    }

    pub(crate) fn iter_mut(&mut self) -> ItemsMut<'_, T> {
        Walk { front: [].iter_mut(), middle: self.chunks.iter_mut(), back: [].iter_mut() }
    }

    pub(crate) fn into_items(self) -> IntoItems<T> {
        Walk { front: Vec::new().into_iter(), middle: self.chunks.into_iter(), back: Vec::new().into_iter() }
    }

    /// Returns the items from `start` up to but excluding `end`, and none if `end` is not after `start`.
    pub(crate) fn between(&self, start: Position, end: Position) -> Items<'_, T> {
        let chunks = if start < end { &self.chunks[start.chunk..=end.chunk] } else { &[] };
        let (front, middle, back): (&[T], &[Vec<T>], &[T]) = match chunks {
            [] => (&[], &[], &[]),
            [only] => (&only[start.index..end.index], &[], &[]),
            [first, middle @ .., last] => (&first[start.index..], middle, &last[..end.index]),
        };
        Walk { front: front.iter(), middle: middle.iter(), back: back.iter() }
    }
}

fn is_half_full<T>(items: &Vec<T>) -> bool {
    items.capacity() <= 2 * items.len() + 4
}

/// Leaves room to grow, so that alternating changes do not each reallocate.
fn release_unused<T>(items: &mut Vec<T>) {
    if !is_half_full(items) {
        items.shrink_to(items.len() + items.len() / 2);
    }
}

pub(crate) type Items<'a, T> = Walk<slice::Iter<'a, Vec<T>>, slice::Iter<'a, T>>;
pub(crate) type ItemsMut<'a, T> = Walk<slice::IterMut<'a, Vec<T>>, slice::IterMut<'a, T>>;
pub(crate) type IntoItems<T> = Walk<vec::IntoIter<Vec<T>>, vec::IntoIter<T>>;

/// `Flatten` with a partial first and last chunk, and without the specialized methods that make it costly to compile.
#[derive(Clone)]
pub(crate) struct Walk<C, I> {
    front: I,
    middle: C,
    back: I,
}

impl<C: DoubleEndedIterator<Item: IntoIterator<IntoIter = I>>, I: DoubleEndedIterator> Walk<C, I> {
    pub(crate) fn next(&mut self) -> Option<I::Item> {
        loop {
            if let Some(item) = self.front.next() {
                return Some(item);
            }
            let Some(chunk) = self.middle.next() else { return self.back.next() };
            self.front = chunk.into_iter();
        }
    }

    pub(crate) fn next_back(&mut self) -> Option<I::Item> {
        loop {
            if let Some(item) = self.back.next_back() {
                return Some(item);
            }
            let Some(chunk) = self.middle.next_back() else { return self.front.next_back() };
            self.back = chunk.into_iter();
        }
    }
}

#[cfg(test)]
impl<T> Chunks<T> {
    pub(crate) fn assert_invariants(&self) {
        let lengths: Vec<usize> = self.chunks.iter().map(Vec::len).collect();
        assert_eq!(lengths.iter().sum::<usize>(), self.len);
        assert!(is_half_full(&self.chunks) && self.chunks.iter().all(is_half_full), "{lengths:?}");
        assert!(lengths.iter().all(|length| (1..=CHUNK_MAX).contains(length)), "{lengths:?}");
        assert!(lengths.windows(2).all(|pair| pair[0] + pair[1] > CHUNK_MAX / 2), "{lengths:?}");
    }
}
