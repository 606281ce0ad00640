//! Reads an untrusted bbolt file from front to back, if it has the page order of [`super::Writer`].
//!
//! That order has one bucket after another, leaves by ascending key, and each branch after its children. The rows of
//! the first bucket are visited as they arrive, and its tree is checked from the bottom up: a branch must join
//! adjacent subtrees, and one tree must remain. All later pages stay in memory, where [`Database`] reads them.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use bytes::Buf;

use super::read::{Content, DEPTH_MAX, Element, Visitor, damaged, decode_node, read_meta};
use super::write::{LEAF_BYTES, PAGE_BYTES, TRANSACTIONS};
use super::{Bucket, Database, ELEMENT_BYTES, FIRST_DATA_PAGE, HEADER_BYTES, Header, LEAF_PAGE};
use crate::{Error, Source};

pub(crate) const META_PAGES_BYTES: usize = FIRST_DATA_PAGE as usize * PAGE_BYTES;

pub(crate) struct PageStream {
    meta_pages: Vec<u8>,
    /// The size that the meta pages state.
    size: u64,
    /// Bucket names come last, so only the keys show where the second bucket begins.
    is_key_of_second_bucket: fn(&[u8]) -> bool,
    /// The page at the start of `buffer`.
    page: u64,
    /// A part of one node, or everything after the first bucket.
    buffer: Vec<u8>,
    is_in_first_bucket: bool,
    /// The nodes that no branch refers to yet, by page.
    subtrees: BTreeMap<u64, Subtree>,
    rows: u64,
    last_key: Vec<u8>,
}

struct Subtree {
    first_key: Vec<u8>,
    /// The positions of its rows in the stream.
    rows: Range<u64>,
    depth: usize,
}

impl PageStream {
    /// Returns `None` unless the meta pages announce the writer's page order.
    pub(crate) fn open(meta_pages: &[u8], is_key_of_second_bucket: fn(&[u8]) -> bool) -> Option<Self> {
        let first = read_meta(&meta_pages, 0, 0).ok()?;
        let second = read_meta(&meta_pages, 1, PAGE_BYTES as u64).ok()?;
        let is_ordered = [first.transaction, second.transaction] == TRANSACTIONS
            && [first.page_bytes, second.page_bytes] == [PAGE_BYTES as u32; 2];
        is_ordered.then(|| Self {
            meta_pages: meta_pages.to_vec(),
            size: second.pages.saturating_mul(PAGE_BYTES as u64),
            is_key_of_second_bucket,
            page: FIRST_DATA_PAGE,
            buffer: Vec::new(),
            is_in_first_bucket: true,
            subtrees: BTreeMap::new(),
            rows: 0,
            last_key: Vec::new(),
        })
    }

    /// Takes the next bytes, and ignores those after the last page.
    pub(crate) fn push(&mut self, bytes: &[u8], visit: Visitor<'_>) -> Result<(), Error> {
        let missing = self.size.saturating_sub(self.received_bytes());
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.extend_from_slice(&bytes[..missing.min(bytes.len() as u64) as usize]);
        let mut done = 0;
        while self.is_in_first_bucket
            && let Some(node) = complete_node(self.page, &buffer[done..])?
        {
            let elements = decode_node(node).ok_or_else(|| damaged(self.page, "is malformed"))?;
            let subtree = match elements.first() {
                None if node[HEADER_BYTES..].iter().any(|byte| *byte != 0) => {
                    return Err(damaged(self.page, "is malformed"));
                }
                Some(Element { content: Content::Child(_), .. }) => self.join_children(&elements)?,
                Some(first) if !(self.is_key_of_second_bucket)(first.key) => {
                    self.visit_leaf(&elements, visit)?
                }
                _ if self.subtrees.len() > 1 => return Err(damaged(self.page, "follows an unfinished tree")),
                _ => {
                    self.is_in_first_bucket = false;
                    break;
                }
            };
            self.subtrees.insert(self.page, subtree);
            self.page += (node.len() / PAGE_BYTES) as u64;
            done += node.len();
        }
        buffer.drain(..done);
        self.buffer = buffer;
        Ok(())
    }

    /// Checks that the visited rows were those of the bucket `name`. Returns the file, with that bucket empty.
    pub(crate) fn finish(self, name: &str) -> Result<impl Source + use<>, Error> {
        let (size, root) = (self.received_bytes(), self.subtrees.keys().next().copied());
        let mut extents = vec![(0, self.meta_pages), (self.page, self.buffer)];
        if let Some(id) = root {
            let mut leaf = Vec::new();
            Header { id, kind: LEAF_PAGE, count: 0, overflow: 0 }.encode(&mut leaf);
            leaf.resize(PAGE_BYTES, 0);
            extents.push((id, leaf));
        }
        let (file, root) = (SparseFile { size, extents }, root.unwrap_or(FIRST_DATA_PAGE));
        let bucket = Database::open(&file, &|_, _| {})?.buckets()?.remove(name.as_bytes());
        match bucket {
            Some(Bucket::Page(page)) if page == root && !self.is_in_first_bucket => Ok(file),
            _ => Err(damaged(root, &format!("is not the root of bucket {name:?}"))),
        }
    }

    fn received_bytes(&self) -> u64 {
        self.page * PAGE_BYTES as u64 + self.buffer.len() as u64
    }

    fn visit_leaf(&mut self, elements: &[Element<'_>], visit: Visitor<'_>) -> Result<Subtree, Error> {
        let start = self.rows;
        for element in elements {
            let Content::Value { flags: 0, value } = element.content else {
                return Err(damaged(self.page, "has an element with unexpected flags"));
            };
            if element.key <= self.last_key.as_slice() {
                return Err(damaged(self.page, "has keys out of order"));
            }
            element.key.clone_into(&mut self.last_key);
            visit(element.key, value)?;
            self.rows += 1;
        }
        Ok(Subtree { first_key: elements[0].key.to_vec(), rows: start..self.rows, depth: 0 })
    }

    fn join_children(&mut self, elements: &[Element<'_>]) -> Result<Subtree, Error> {
        let mut tree = self.take_child(&elements[0])?;
        for element in &elements[1..] {
            let child = self.take_child(element)?;
            if child.rows.start != tree.rows.end {
                return Err(damaged(self.page, "has keys out of order"));
            }
            (tree.rows.end, tree.depth) = (child.rows.end, tree.depth.max(child.depth));
        }
        tree.depth += 1;
        if tree.depth > DEPTH_MAX { Err(damaged(self.page, "is nested too deeply")) } else { Ok(tree) }
    }

    fn take_child(&mut self, element: &Element<'_>) -> Result<Subtree, Error> {
        let child = match element.content {
            Content::Child(page) => self.subtrees.remove(&page),
            Content::Value { .. } => None,
        };
        child
            .filter(|child| child.first_key == element.key)
            .ok_or_else(|| damaged(self.page, "has a wrong child"))
    }
}

/// Returns the node at the start of `bytes`, once all its pages are there.
fn complete_node(id: u64, bytes: &[u8]) -> Result<Option<&[u8]>, Error> {
    let Some(header) = bytes.get(..PAGE_BYTES).and_then(Header::decode) else { return Ok(None) };
    if header.id != id {
        return Err(damaged(id, "has the wrong ID"));
    }
    let node_bytes = (header.overflow as usize + 1) * PAGE_BYTES;
    // Only a leaf with one row is larger. Its lengths confirm the size, so that damage cannot fill the memory.
    if node_bytes > LEAF_BYTES {
        let mut element = &bytes[HEADER_BYTES..];
        let [_flags, _offset, key, value] = std::array::from_fn(|_| element.get_u32_le() as usize);
        if (HEADER_BYTES + ELEMENT_BYTES + key + value).next_multiple_of(PAGE_BYTES) != node_bytes {
            return Err(damaged(id, "is malformed"));
        }
    }
    Ok(bytes.get(..node_bytes))
}

/// The pages that were kept. All others read as zeros, which is no valid page.
struct SparseFile {
    size: u64,
    /// Each with its first page.
    extents: Vec<(u64, Vec<u8>)>,
}

impl Source for SparseFile {
    fn size(&self) -> u64 {
        self.size
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let kept = self.extents.iter().find_map(|(page, bytes)| {
            bytes.get(offset.checked_sub(page * PAGE_BYTES as u64)? as usize..)?.get(..buffer.len())
        });
        match kept {
            Some(bytes) => buffer.copy_from_slice(bytes),
            None => buffer.fill(0),
        }
        Ok(())
    }
}
