//! Finds the items with the most requests and the most bytes in bounded memory: a weighted Misra-Gries summary.
//!
//! Each item has a credit of requests and one of bytes. When the table is full, the 257th largest credit of each
//! kind is subtracted from all, and the items without credit leave, which is at least half of them. Each such
//! round removes at least 257 times the subtracted amount, so all rounds together subtract less than 1/256 of the
//! total. An item with a larger share is therefore always present, and its counts are low by less than that.

use std::collections::HashMap;
use std::hash::Hash;

use kvorum_proto::kvorumpb::Traffic;

const ITEMS_MAX: usize = 1024;
const SURVIVORS_PER_KIND: usize = ITEMS_MAX / 4;

/// The default hasher is keyed, so clients cannot choose colliding items.
pub(super) struct HeavyHitters<K>(HashMap<K, Tally>);

#[derive(Default)]
struct Tally {
    traffic: Traffic,
    credits: [u64; 2],
}

impl Tally {
    fn add(&mut self, traffic: &Traffic) {
        self.traffic.add(traffic);
        self.credits = [self.credits[0] + traffic.requests, self.credits[1] + traffic.bytes()];
    }
}

impl<K> Default for HeavyHitters<K> {
    fn default() -> Self {
        HeavyHitters(HashMap::new())
    }
}

impl<K: Clone + Hash + Ord> HeavyHitters<K> {
    pub(super) fn add(&mut self, key: &K, traffic: &Traffic) {
        if let Some(item) = self.0.get_mut(key) {
            return item.add(traffic);
        }
        if self.0.len() == ITEMS_MAX {
            self.evict();
        }
        self.0.entry(key.clone()).or_default().add(traffic);
    }

    fn evict(&mut self) {
        let [requests, bytes] = [0, 1].map(|kind| {
            let mut credits: Vec<u64> = self.0.values().map(|item| item.credits[kind]).collect();
            *credits.select_nth_unstable_by(SURVIVORS_PER_KIND, |a, b| b.cmp(a)).1
        });
        self.0.retain(|_, item| {
            item.credits = [item.credits[0].saturating_sub(requests), item.credits[1].saturating_sub(bytes)];
            item.credits != [0, 0]
        });
    }

    /// Returns the items with the largest share of `total`, largest first.
    pub(super) fn into_largest(self, total: &Traffic, limit: usize) -> Vec<(K, Traffic)> {
        let mut items: Vec<_> = self.0.into_iter().map(|(key, item)| (key, item.traffic)).collect();
        items.sort_by(|a, b| b.1.share_of(total).total_cmp(&a.1.share_of(total)).then_with(|| a.0.cmp(&b.0)));
        items.truncate(limit);
        items
    }
}

#[cfg(test)]
mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    #[test]
    fn counts_are_never_too_high_and_at_most_a_256th_of_the_total_too_low() {
        for seed in 0..4 {
            let mut random = StdRng::seed_from_u64(seed);
            let (mut summary, mut total) = (HeavyHitters::default(), Traffic::default());
            let mut exact = HashMap::<u32, Traffic>::new();
            for step in 0..30_000 {
                // Item 0 is hot from the middle on, and item 1 is rare but large.
                let (key, sent_bytes) = match random.random_range(0..1000) {
                    0..20 if step > 15_000 => (0, 1),
                    20 => (1, 1_000_000),
                    21..300 => (random.random_range(2..300), random.random_range(0..2000)),
                    _ => (random.random_range(300..1_000_000), random.random_range(0..2000)),
                };
                let traffic = Traffic { requests: 1, sent_bytes, ..Traffic::default() };
                summary.add(&key, &traffic);
                exact.entry(key).or_default().add(&traffic);
                total.add(&traffic);
                assert!(summary.0.len() <= ITEMS_MAX);
            }
            let found = summary.into_largest(&total, usize::MAX);
            assert_eq!((found[0].0, found[1].0), (1, 0), "seed {seed}");
            let found: HashMap<_, _> = found.into_iter().collect();
            for (key, exact) in exact {
                let found = found.get(&key).copied().unwrap_or_default();
                assert!(found.requests <= exact.requests && found.bytes() <= exact.bytes(), "seed {seed}");
                assert!(exact.requests - found.requests <= total.requests / 256, "seed {seed}");
                assert!(exact.bytes() - found.bytes() <= total.bytes() / 256, "seed {seed}");
            }
        }
    }
}
