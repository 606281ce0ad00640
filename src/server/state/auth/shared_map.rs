//! An ordered map whose versions share their unchanged parts: a B+ tree with path copying.
//!
//! A clone copies one pointer. A change then copies only the nodes between the root and its key, which are three or four
//! in a map of 50,000 entries. Nodes are never merged, but an empty one is removed.

use std::sync::Arc;

use bytes::Bytes;

/// Tests use small nodes, so that few keys make a deep tree.
const NODE_ENTRIES_MAX: usize = if cfg!(test) { 4 } else { 32 };

#[derive(Clone, Debug)]
pub(super) struct SharedMap<V> {
    root: Arc<Node<V>>,
}

#[derive(Clone, Debug)]
enum Node<V> {
    Leaf(Vec<(Bytes, V)>),
    /// Each child has the keys from its bound up to the next bound. The first child also has all lower keys.
    Branch(Vec<(Bytes, Arc<Node<V>>)>),
}

impl<V> Default for SharedMap<V> {
    fn default() -> Self {
        SharedMap { root: Arc::new(Node::Leaf(Vec::new())) }
    }
}

impl<V: Clone> SharedMap<V> {
    pub(super) fn is_empty(&self) -> bool {
        self.root.width() == 0
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&V> {
        let mut node: &Node<V> = &self.root;
        loop {
            match node {
                Node::Leaf(entries) => return search(entries, key).ok().map(|index| &entries[index].1),
                Node::Branch(children) => node = &*children[find_child(children, key)].1,
            }
        }
    }

    pub(super) fn contains_key(&self, key: &[u8]) -> bool {
        self.get(key).is_some()
    }

    /// Returns the entries in the order of their keys.
    pub(super) fn iter(&self) -> impl Iterator<Item = &(Bytes, V)> {
        self.root.entries()
    }

    /// Returns the value that it has replaced.
    pub(super) fn insert(&mut self, key: Bytes, value: V) -> Option<V> {
        let root = Arc::make_mut(&mut self.root);
        let replaced = root.insert(key, value);
        if let Some(upper) = root.split() {
            let lower = (Bytes::new(), Arc::clone(&self.root));
            self.root = Arc::new(Node::Branch(vec![lower, upper]));
        }
        replaced
    }

    pub(super) fn remove(&mut self, key: &[u8]) -> Option<V> {
        let removed = Arc::make_mut(&mut self.root).remove(key);
        if self.is_empty() {
            // A branch must have a child.
            *self = SharedMap::default();
        }
        removed
    }
}

impl<V: Clone> Node<V> {
    fn width(&self) -> usize {
        match self {
            Node::Leaf(entries) => entries.len(),
            Node::Branch(children) => children.len(),
        }
    }

    fn entries(&self) -> Box<dyn Iterator<Item = &(Bytes, V)> + '_> {
        match self {
            Node::Leaf(entries) => Box::new(entries.iter()),
            Node::Branch(children) => Box::new(children.iter().flat_map(|(_, child)| child.entries())),
        }
    }

    /// The caller must then [split](Self::split) this node.
    fn insert(&mut self, key: Bytes, value: V) -> Option<V> {
        match self {
            Node::Leaf(entries) => match search(entries, &key) {
                Ok(index) => Some(std::mem::replace(&mut entries[index].1, value)),
                Err(index) => {
                    entries.reserve_exact(1);
                    entries.insert(index, (key, value));
                    None
                }
            },
            Node::Branch(children) => {
                let index = find_child(children, &key);
                let child = Arc::make_mut(&mut children[index].1);
                let replaced = child.insert(key, value);
                if let Some(upper) = child.split() {
                    children.insert(index + 1, upper);
                }
                replaced
            }
        }
    }

    /// Takes the upper half out of a node that is too wide, and returns it with its bound.
    fn split(&mut self) -> Option<(Bytes, Arc<Node<V>>)> {
        if self.width() <= NODE_ENTRIES_MAX {
            return None;
        }
        let half = NODE_ENTRIES_MAX / 2;
        let (bound, upper) = match self {
            Node::Leaf(entries) => (entries[half].0.clone(), Node::Leaf(entries.split_off(half))),
            Node::Branch(children) => (children[half].0.clone(), Node::Branch(children.split_off(half))),
        };
        Some((bound, Arc::new(upper)))
    }

    fn remove(&mut self, key: &[u8]) -> Option<V> {
        match self {
            Node::Leaf(entries) => {
                let index = search(entries, key).ok()?;
                Some(entries.remove(index).1)
            }
            Node::Branch(children) => {
                let index = find_child(children, key);
                let removed = Arc::make_mut(&mut children[index].1).remove(key);
                if children[index].1.width() == 0 {
                    children.remove(index);
                }
                removed
            }
        }
    }
}

fn search<T>(entries: &[(Bytes, T)], key: &[u8]) -> Result<usize, usize> {
    entries.binary_search_by(|(other, _)| Ord::cmp(&other[..], key))
}

fn find_child<T>(children: &[(Bytes, T)], key: &[u8]) -> usize {
    children[1..].partition_point(|(bound, _)| **bound <= *key)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn every_version_holds_what_an_ordered_map_holds(steps in vec((any::<bool>(), 0..60u8), 0..300)) {
            let mut map = SharedMap::<usize>::default();
            let mut model = BTreeMap::<Bytes, usize>::new();
            let mut versions = Vec::new();
            let remove_all = (0..60u8).map(|key| (false, key));
            for (value, (inserts, key)) in steps.into_iter().chain(remove_all).enumerate() {
                let key = Bytes::from(vec![key]);
                prop_assert_eq!(map.get(&key), model.get(&key));
                if inserts {
                    prop_assert_eq!(map.insert(key.clone(), value), model.insert(key, value));
                } else {
                    prop_assert_eq!(map.remove(&key), model.remove(&key));
                }
                versions.push((map.clone(), model.clone()));
            }
            for (map, model) in versions {
                prop_assert_eq!(map.is_empty(), model.is_empty());
                prop_assert_eq!(Vec::from_iter(map.iter().cloned()), Vec::from_iter(model));
            }
        }
    }

    #[test]
    fn a_new_version_copies_the_values_of_one_leaf() {
        let value = Arc::new(());
        let mut old = SharedMap::default();
        for number in 0..10_000 {
            old.insert(Bytes::from(format!("user-{number}")), Arc::clone(&value));
        }
        let before = Arc::strong_count(&value);
        let mut new = old.clone();
        new.insert(Bytes::from("user-5000a"), Arc::clone(&value));
        assert!(Arc::strong_count(&value) - before <= NODE_ENTRIES_MAX + 1);
        assert_eq!([old, new].map(|map| map.iter().count()), [10_000, 10_001]);
    }
}
