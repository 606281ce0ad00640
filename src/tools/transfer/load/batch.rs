//! Packs messages into requests of bounded size.

use std::mem::take;

use prost::Message;

/// The most that a tag and a length add to a message in a repeated field.
const FRAMING_BYTES: usize = 6;

pub(super) fn framed_len(item: &impl Message) -> usize {
    item.encoded_len() + FRAMING_BYTES
}

pub(super) struct Batcher<T> {
    limit: usize,
    items: Vec<T>,
    bytes: usize,
}

impl<T: Message + Clone> Batcher<T> {
    pub(super) fn new(limit: usize) -> Self {
        Self { limit, items: Vec::new(), bytes: 0 }
    }

    /// Adds items that must stay together, and returns the previous batch if they do not fit in it.
    pub(super) fn push(&mut self, group: &[T]) -> Option<Vec<T>> {
        self.push_sized(group.iter().cloned(), group.iter().map(framed_len).sum())
    }

    /// Like [`Self::push`], for items that count this many bytes.
    pub(super) fn push_sized(&mut self, group: impl IntoIterator<Item = T>, bytes: usize) -> Option<Vec<T>> {
        let full = if self.bytes + bytes > self.limit { self.flush() } else { None };
        self.items.extend(group);
        self.bytes += bytes;
        full
    }

    pub(super) fn lower_limit(&mut self, bytes: u64) {
        self.limit = self.limit.min(usize::try_from(bytes).unwrap_or(usize::MAX));
    }

    pub(super) fn flush(&mut self) -> Option<Vec<T>> {
        self.bytes = 0;
        Some(take(&mut self.items)).filter(|items| !items.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_group_can_exceed_the_limit() {
        let mut batcher = Batcher::<u32>::new(3 * (2 + FRAMING_BYTES));
        let groups: [&[u32]; 5] = [&[1; 4], &[2], &[3, 3], &[4, 4], &[5, 5]];
        let batches: Vec<_> = groups.iter().filter_map(|group| batcher.push(group)).collect();
        assert_eq!(batches, [vec![1; 4], vec![2, 3, 3], vec![4, 4]]);
        assert_eq!([batcher.flush(), batcher.flush()], [Some(vec![5, 5]), None]);
    }
}
