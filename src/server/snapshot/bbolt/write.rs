//! Writes a bbolt file from front to back by bulk loading sorted keys.
//!
//! A node is written as soon as it is full, so memory holds one node per tree level. The meta pages come first
//! but point to the last node. [`Layout::measure`] therefore builds the file once without keeping it.

use std::io::{self, Seek, SeekFrom, Write};

use bytes::BufMut;

use super::{
    BRANCH_PAGE, BUCKET_FLAG, ELEMENT_BYTES, FIRST_DATA_PAGE, HEADER_BYTES, Header, LEAF_PAGE, META_PAGE,
    Meta,
};

pub(super) const PAGE_BYTES: usize = 4096;
/// With single-page leaves, values just over half a page would double the file size.
pub(super) const LEAF_BYTES: usize = 4 * PAGE_BYTES;
/// This many revision keys fit in one page.
const CHILDREN_MAX: usize = if cfg!(test) { 4 } else { 118 };
/// bbolt panics when it rebalances a branch with fewer children.
const CHILDREN_MIN: usize = 2;
/// The transaction IDs of the meta pages. In a snapshot of etcd, the first is the greater one. Released readers stream
/// a file with these IDs, so another order of pages or buckets, or larger leaves, need other IDs.
pub(super) const TRANSACTIONS: [u64; 2] = [0, 1];

/// Writes all buckets. The keys and the sizes of the values must be the same every time.
type Contents<'a> = &'a dyn Fn(&mut Writer<'_>) -> io::Result<()>;

/// The values that the meta pages need.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Layout {
    root: u64,
    pages: u64,
}

impl Layout {
    pub(crate) fn measure(contents: Contents<'_>) -> io::Result<Self> {
        write_data_pages(&mut io::sink(), contents)
    }

    pub(crate) fn size(self) -> u64 {
        self.pages * PAGE_BYTES as u64
    }

    pub(crate) fn write(self, out: &mut dyn Write, contents: Contents<'_>) -> io::Result<()> {
        self.write_meta_pages(out)?;
        if write_data_pages(out, contents)? != self {
            return Err(io::Error::other("the data changed while the snapshot was written"));
        }
        Ok(())
    }

    /// Writes a file whose contents can be produced only once.
    pub(crate) fn write_once(
        out: &mut (impl Write + Seek),
        contents: impl FnOnce(&mut Writer<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        out.seek(SeekFrom::Start(FIRST_DATA_PAGE * PAGE_BYTES as u64))?;
        let layout = write_data_pages(out, contents)?;
        out.rewind()?;
        layout.write_meta_pages(out)?;
        out.flush()
    }

    fn write_meta_pages(self, out: &mut dyn Write) -> io::Result<()> {
        for (id, transaction) in (0..).zip(TRANSACTIONS) {
            let mut page = Vec::with_capacity(PAGE_BYTES);
            Header { id, kind: META_PAGE, count: 0, overflow: 0 }.encode(&mut page);
            Meta { page_bytes: PAGE_BYTES as u32, root: self.root, pages: self.pages, transaction }
                .encode(&mut page);
            page.resize(PAGE_BYTES, 0);
            out.write_all(&page)?;
        }
        Ok(())
    }
}

fn write_data_pages(
    out: &mut dyn Write,
    contents: impl FnOnce(&mut Writer<'_>) -> io::Result<()>,
) -> io::Result<Layout> {
    let pages = Pages { out, next: FIRST_DATA_PAGE };
    let mut writer = Writer { pages, tree: Tree::default(), buckets: Vec::new() };
    contents(&mut writer)?;
    let Writer { mut pages, mut buckets, .. } = writer;
    buckets.sort_unstable();
    let mut root = Tree { flags: BUCKET_FLAG, ..Tree::default() };
    for (name, page) in buckets {
        root.put(&mut pages, name.as_bytes(), [page, 0].map(u64::to_le_bytes).as_flattened())?;
    }
    Ok(Layout { root: root.finish(&mut pages)?, pages: pages.next })
}

/// Writes one bucket after another.
pub(crate) struct Writer<'a> {
    pages: Pages<'a>,
    tree: Tree,
    buckets: Vec<(&'static str, u64)>,
}

impl Writer<'_> {
    /// Adds a key to the current bucket. Keys must be ascending and not empty.
    pub(crate) fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.tree.put(&mut self.pages, key, value)
    }

    /// Like [`Self::put`] with a value of `len` bytes, which are not written. Only for [`Layout::measure`].
    pub(crate) fn put_blank(&mut self, key: &[u8], len: usize) -> io::Result<()> {
        self.tree.put_key(&mut self.pages, key, len)
    }

    /// Names the current bucket and starts the next.
    pub(crate) fn finish_bucket(&mut self, name: &'static str) -> io::Result<()> {
        let root = std::mem::take(&mut self.tree).finish(&mut self.pages)?;
        self.buckets.push((name, root));
        Ok(())
    }
}

/// The unwritten right edge of a B+tree.
#[derive(Default)]
struct Tree {
    flags: u32,
    /// The key and value lengths in the open leaf.
    lengths: Vec<(usize, usize)>,
    /// Their sum. `data` is shorter if values are blank.
    data_bytes: usize,
    data: Vec<u8>,
    /// The children of the open branch of each level, from the bottom up.
    branches: Vec<Vec<Child>>,
}

struct Child {
    first_key: Vec<u8>,
    page: u64,
}

impl Tree {
    fn put(&mut self, pages: &mut Pages<'_>, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.put_key(pages, key, value.len())?;
        self.data.extend_from_slice(value);
        Ok(())
    }

    fn put_key(&mut self, pages: &mut Pages<'_>, key: &[u8], value_len: usize) -> io::Result<()> {
        let table_bytes = HEADER_BYTES + (self.lengths.len() + 1) * ELEMENT_BYTES;
        if !self.lengths.is_empty() && table_bytes + self.data_bytes + key.len() + value_len > LEAF_BYTES {
            let leaf = self.write_leaf(pages)?;
            self.add_child(pages, leaf)?;
        }
        self.lengths.push((key.len(), value_len));
        self.data_bytes += key.len() + value_len;
        self.data.extend_from_slice(key);
        Ok(())
    }

    /// Links a leaf into the tree. A full branch leaves enough children behind for the last branch of its level.
    fn add_child(&mut self, pages: &mut Pages<'_>, mut child: Child) -> io::Result<()> {
        for children in &mut self.branches {
            children.push(child);
            if children.len() < CHILDREN_MAX + CHILDREN_MIN {
                return Ok(());
            }
            child = write_branch(pages, &children[..CHILDREN_MAX])?;
            children.drain(..CHILDREN_MAX);
        }
        self.branches.push(vec![child]);
        Ok(())
    }

    /// Writes the open nodes and returns the root page.
    fn finish(mut self, pages: &mut Pages<'_>) -> io::Result<u64> {
        let mut node = self.write_leaf(pages)?;
        for mut children in self.branches {
            children.push(node);
            node = write_branch(pages, &children)?;
        }
        Ok(node.page)
    }

    fn write_leaf(&mut self, pages: &mut Pages<'_>) -> io::Result<Child> {
        let first_key = self.data[..self.lengths.first().map_or(0, |(key, _)| *key)].to_vec();
        let mut position = self.lengths.len() * ELEMENT_BYTES;
        let mut table = Vec::with_capacity(position);
        for (key, value) in self.lengths.drain(..) {
            let fields = [self.flags, to_u32(position - table.len())?, to_u32(key)?, to_u32(value)?];
            table.extend(fields.map(u32::to_le_bytes).as_flattened());
            position += key + value;
        }
        let page = pages.write_node(LEAF_PAGE, &table, &self.data, std::mem::take(&mut self.data_bytes))?;
        self.data.clear();
        Ok(Child { first_key, page })
    }
}

fn write_branch(pages: &mut Pages<'_>, children: &[Child]) -> io::Result<Child> {
    let (mut table, mut keys) = (Vec::new(), Vec::new());
    for child in children {
        table.put_u32_le(to_u32(children.len() * ELEMENT_BYTES - table.len() + keys.len())?);
        table.put_u32_le(to_u32(child.first_key.len())?);
        table.put_u64_le(child.page);
        keys.extend_from_slice(&child.first_key);
    }
    Ok(Child {
        first_key: children[0].first_key.clone(),
        page: pages.write_node(BRANCH_PAGE, &table, &keys, keys.len())?,
    })
}

struct Pages<'a> {
    out: &'a mut dyn Write,
    next: u64,
}

impl Pages<'_> {
    /// Writes a node, padded to whole pages, and returns its first page. It has space for `data_bytes` of data.
    fn write_node(&mut self, kind: u16, table: &[u8], data: &[u8], data_bytes: usize) -> io::Result<u64> {
        let bytes = HEADER_BYTES + table.len() + data_bytes;
        let (id, pages) = (self.next, bytes.div_ceil(PAGE_BYTES));
        let mut header = Vec::with_capacity(HEADER_BYTES);
        let count = (table.len() / ELEMENT_BYTES) as u16;
        Header { id, kind, count, overflow: to_u32(pages - 1)? }.encode(&mut header);
        for part in [&header, table, data, &[0; PAGE_BYTES][..pages * PAGE_BYTES - bytes]] {
            self.out.write_all(part)?;
        }
        self.next += pages as u64;
        Ok(id)
    }
}

fn to_u32(length: usize) -> io::Result<u32> {
    u32::try_from(length)
        .map_err(|_| io::Error::other(format!("{length} bytes exceed bbolt's limit of 4 GiB")))
}
