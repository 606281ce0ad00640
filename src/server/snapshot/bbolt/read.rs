//! Reads an untrusted bbolt file.
//!
//! Every page is read at most once and elements may not overlap, so time and memory are linear in the file size.

use std::collections::BTreeMap;

use bytes::Buf;

use super::{
    BRANCH_PAGE, BUCKET_BYTES, BUCKET_FLAG, ELEMENT_BYTES, FIRST_DATA_PAGE, HEADER_BYTES, Header, LEAF_PAGE,
    MAGIC, META_BYTES, Meta,
};
use crate::source::is_packed;
use crate::{Error, Progress, Source};

/// Branches have at least two children, so no real tree is this deep.
pub(super) const DEPTH_MAX: usize = 64;

pub(super) type Visitor<'a> = &'a mut dyn FnMut(&[u8], &[u8]) -> Result<(), Error>;

pub(crate) struct Database<'a> {
    source: &'a dyn Source,
    meta: Meta,
    visited: Vec<bool>,
    bytes_read: u64,
    progress: Progress<'a>,
}

/// A bucket that has not been scanned yet.
pub(crate) enum Bucket {
    Page(u64),
    Inline(Vec<u8>),
}

/// The state of an in-order traversal.
struct Scan<'a> {
    visit: Visitor<'a>,
    /// The flags that every leaf element must have.
    flags: u32,
    last_key: Vec<u8>,
}

pub(super) struct Element<'a> {
    pub(super) key: &'a [u8],
    pub(super) content: Content<'a>,
}

pub(super) enum Content<'a> {
    Child(u64),
    Value { flags: u32, value: &'a [u8] },
}

impl<'a> Database<'a> {
    /// Checks the meta pages and the file size.
    ///
    /// bbolt ignores one damaged meta page. This fails instead, because the other one may be older.
    pub(crate) fn open(source: &'a dyn Source, progress: Progress<'a>) -> Result<Self, Error> {
        if is_packed(source) {
            return Err(Error::Packed);
        }
        let first = read_meta(source, 0, 0)?;
        let second = read_meta(source, 1, first.page_bytes.into())?;
        let meta = if second.transaction > first.transaction { second } else { first };
        require_size(source, meta.pages.saturating_mul(meta.page_bytes.into()))?;
        Ok(Self { source, visited: vec![false; meta.pages as usize], meta, bytes_read: 0, progress })
    }

    /// Returns the size of all pages, including the free ones.
    pub(crate) fn size(&self) -> u64 {
        self.meta.pages * u64::from(self.meta.page_bytes)
    }

    /// Returns the buckets by name. Can be called once.
    pub(crate) fn buckets(&mut self) -> Result<BTreeMap<Vec<u8>, Bucket>, Error> {
        let (mut buckets, root) = (BTreeMap::new(), self.meta.root);
        self.scan_tree(Bucket::Page(root), BUCKET_FLAG, &mut |name, value| {
            let (mut head, inline) = value
                .split_at_checked(BUCKET_BYTES)
                .ok_or_else(|| damaged(root, "has a truncated bucket"))?;
            let bucket = match head.get_u64_le() {
                0 => Bucket::Inline(inline.to_vec()),
                page => Bucket::Page(page),
            };
            buckets.insert(name.to_vec(), bucket);
            Ok(())
        })?;
        Ok(buckets)
    }

    /// Visits the keys and values of a bucket in order.
    pub(crate) fn scan(&mut self, bucket: Bucket, visit: Visitor<'_>) -> Result<(), Error> {
        self.scan_tree(bucket, 0, visit)
    }

    fn scan_tree(&mut self, bucket: Bucket, flags: u32, visit: Visitor<'_>) -> Result<(), Error> {
        let (id, node) = match bucket {
            Bucket::Page(id) => (id, self.read_node(id)?),
            Bucket::Inline(node) => (self.meta.root, node),
        };
        self.scan_node(id, &node, &[], 0, &mut Scan { visit, flags, last_key: Vec::new() })
    }

    fn scan_node(
        &mut self,
        id: u64,
        node: &[u8],
        lower_bound: &[u8],
        depth: usize,
        scan: &mut Scan<'_>,
    ) -> Result<(), Error> {
        if depth > DEPTH_MAX {
            return Err(damaged(id, "is nested too deeply"));
        }
        for Element { key, content } in decode_node(node).ok_or_else(|| damaged(id, "is malformed"))? {
            if key <= scan.last_key.as_slice() || key < lower_bound {
                return Err(damaged(id, "has keys out of order"));
            }
            match content {
                Content::Child(child) => {
                    let node = self.read_node(child)?;
                    self.scan_node(child, &node, key, depth + 1, scan)?;
                }
                Content::Value { flags, value } if flags == scan.flags => {
                    key.clone_into(&mut scan.last_key);
                    (scan.visit)(key, value)?;
                }
                Content::Value { .. } => return Err(damaged(id, "has an element with unexpected flags")),
            }
        }
        Ok(())
    }

    /// Reads a page and its overflow pages.
    fn read_node(&mut self, id: u64) -> Result<Vec<u8>, Error> {
        self.mark_visited(id)?;
        let page_bytes = self.meta.page_bytes as usize;
        let mut node = vec![0; page_bytes];
        self.source.read_exact_at(&mut node, id * page_bytes as u64)?;
        let header = Header::decode(&node).filter(|header| header.id == id);
        let overflow = header.ok_or_else(|| damaged(id, "has the wrong ID"))?.overflow;
        (id + 1..=id + u64::from(overflow)).try_for_each(|page| self.mark_visited(page))?;
        node.resize((overflow as usize + 1) * page_bytes, 0);
        self.source.read_exact_at(&mut node[page_bytes..], (id + 1) * page_bytes as u64)?;
        self.bytes_read += node.len() as u64;
        (self.progress)(self.bytes_read, self.source.size());
        Ok(node)
    }

    fn mark_visited(&mut self, id: u64) -> Result<(), Error> {
        if !(FIRST_DATA_PAGE..self.meta.pages).contains(&id) {
            return Err(damaged(id, "is out of bounds"));
        }
        if std::mem::replace(&mut self.visited[id as usize], true) {
            return Err(damaged(id, "is referenced twice"));
        }
        Ok(())
    }
}

pub(super) fn read_meta(source: &dyn Source, id: u64, offset: u64) -> Result<Meta, Error> {
    let mut bytes = [0; META_BYTES];
    require_size(source, offset + (HEADER_BYTES + META_BYTES) as u64)?;
    source.read_exact_at(&mut bytes, offset + HEADER_BYTES as u64)?;
    if id == 0 && !bytes.starts_with(&MAGIC.to_le_bytes()) {
        return Err(Error::NotASnapshot);
    }
    Meta::decode(&bytes)
        .filter(|meta| meta.page_bytes.is_power_of_two() && meta.page_bytes >= 512)
        .ok_or_else(|| damaged(id, "is not a valid meta page"))
}

fn require_size(source: &dyn Source, expected: u64) -> Result<(), Error> {
    let found = source.size();
    if found < expected { Err(Error::Truncated { found, expected }) } else { Ok(()) }
}

/// Decodes a branch or a leaf. bbolt leaves no gaps, so every length is confirmed by the next offset.
pub(super) fn decode_node(node: &[u8]) -> Option<Vec<Element<'_>>> {
    let header = Header::decode(node)?;
    let is_leaf = match header.kind {
        LEAF_PAGE => true,
        BRANCH_PAGE if header.count > 0 => false,
        _ => return None,
    };
    let (mut table, mut data) =
        node[HEADER_BYTES..].split_at_checked(usize::from(header.count) * ELEMENT_BYTES)?;
    let data_bytes = data.len();
    let mut elements = Vec::with_capacity(header.count.into());
    while !table.is_empty() {
        let expected_offset = table.len() + data_bytes - data.len();
        let flags = if is_leaf { table.get_u32_le() } else { 0 };
        if table.get_u32_le() as usize != expected_offset {
            return None;
        }
        let key = data.split_off(..table.get_u32_le() as usize)?;
        let content = match is_leaf {
            true => Content::Value { flags, value: data.split_off(..table.get_u32_le() as usize)? },
            false => Content::Child(table.get_u64_le()),
        };
        elements.push(Element { key, content });
    }
    Some(elements)
}

pub(super) fn damaged(page: u64, problem: &str) -> Error {
    Error::Damaged(format!("page {page} {problem}"))
}
