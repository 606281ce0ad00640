//! Reads a key range in pages of one revision.
//!
//! A range request limits the number of keys, but not their size. So the first page is small, and the limit of each
//! later page follows from the size of the one before. A page that is still too large is requested with fewer keys.

use futures::future::BoxFuture;
use kvorum_proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use kvorum_proto::etcdserverpb::{RangeRequest, RangeResponse};

use crate::{Client, Code, Error, ErrorKind};

const PAGE_BYTES: usize = 4 << 20;
const PAGE_BYTES_MAX: usize = 32 << 20;
const PAGE_KEYS_FIRST: usize = 16;
const PAGE_KEYS_MAX: usize = 2000;

/// The pages of a key range, from [`Client::pages`].
#[derive(Clone, Debug)]
pub struct Pages {
    client: Client,
    /// The request for the next page.
    request: RangeRequest,
    page_keys: usize,
    /// Only a page of one key may be larger.
    page_bytes_max: usize,
    /// How many more keys the caller wants.
    remaining: usize,
    is_pinned: bool,
}

impl Client {
    /// Reads a range in ascending key order, in pages of about 4 MiB. The request's `limit` applies to all pages
    /// together. If its `revision` is 0, all pages have the revision of the first.
    pub fn pages(&self, request: RangeRequest) -> Pages {
        let remaining = usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX);
        Pages {
            client: self.clone(),
            request,
            page_keys: PAGE_KEYS_FIRST,
            page_bytes_max: PAGE_BYTES_MAX.min(self.answer_bytes_max),
            remaining,
            is_pinned: true,
        }
    }
}

impl Pages {
    /// Reads each page at the current revision if the request names none. A compaction then cannot fail the read,
    /// but the pages are not a consistent snapshot.
    pub fn unpinned(self) -> Pages {
        Pages { is_pinned: false, ..self }
    }

    /// Lowers the size limit for a page of several keys. Pages then have about half that size.
    #[doc(hidden)]
    pub fn with_page_bytes_max(self, bytes: usize) -> Pages {
        Pages { page_bytes_max: self.page_bytes_max.min(bytes), ..self }
    }

    /// Returns whether the last page has been read.
    #[doc(hidden)]
    pub fn is_done(&self) -> bool {
        self.remaining == 0
    }

    /// Returns the revision of the pages, or 0 if none is fixed.
    pub fn revision(&self) -> i64 {
        self.request.revision
    }

    /// Returns the next page, or `None` after the last. An empty range has one empty page. It is cancel-safe, and
    /// after an error the next call requests the same page.
    pub async fn next(&mut self) -> Result<Option<RangeResponse>, Error> {
        if self.is_done() {
            return Ok(None);
        }
        self.check_order()?;
        let page = self.fetch().await?;
        self.advance(&page);
        Ok(Some(page))
    }

    fn check_order(&self) -> Result<(), Error> {
        let (target, order) = (self.request.sort_target(), self.request.sort_order());
        if target == SortTarget::Key && order != SortOrder::Descend {
            return Ok(());
        }
        let text = format!(
            "cannot read pages with sort_target {target:?} and sort_order {order:?}; unset both, or use Client::range"
        );
        Err(Error::Answered { endpoint: String::new(), code: Code::InvalidArgument, text, reason: None })
    }

    #[inline(never)]
    fn fetch(&mut self) -> BoxFuture<'_, Result<RangeResponse, Error>> {
        Box::pin(async move {
            loop {
                let (keys, mut client) = (self.page_keys.min(self.remaining), self.client.clone());
                if keys > 1 {
                    client.answer_bytes_max = self.page_bytes_max;
                }
                self.request.limit = keys as i64;
                match client.range(&self.request).await {
                    Err(error)
                        if keys > 1
                            && matches!(error.kind(), ErrorKind::TooLarge | ErrorKind::MemoryLimit) =>
                    {
                        self.page_keys = keys.div_ceil(8);
                    }
                    result => return result,
                }
            }
        })
    }

    fn advance(&mut self, page: &RangeResponse) {
        if self.is_pinned && self.request.revision <= 0 {
            self.request.revision = page.header.unwrap_or_default().revision;
        }
        let Some(last) = page.kvs.last().filter(|_| page.more) else {
            self.remaining = 0;
            return;
        };
        self.remaining = self.remaining.saturating_sub(page.kvs.len());
        self.request.key = [&last.key[..], &[0]].concat().into();
        let bytes: usize = page.kvs.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
        let fitting = PAGE_BYTES.min(self.page_bytes_max / 2) / (bytes / page.kvs.len()).max(1);
        self.page_keys = fitting.clamp(1, PAGE_KEYS_MAX.min(4 * self.page_keys));
    }
}
