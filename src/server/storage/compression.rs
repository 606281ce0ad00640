//! Compresses values with zstd, each in a frame of its own.
//!
//! Values of different keys never share a frame or a dictionary. Otherwise a client that can write one key could
//! learn about another from the compressed size.
//!
//! [`pack`] compresses the values inside a WAL entry or a piece of a snapshot, and leaves the rest as it is:
//!
//! ```text
//! packed = part*
//! part   = u32 length, u32 stored length, a zstd frame or, if the lengths are equal, the bytes themselves
//! ```
//! Integers are little-endian. Decompression never allocates more than [`PLAIN_BYTES_MAX`], whatever the input says.

use std::io::Cursor;

use bytes::{Buf, BufMut, Bytes};
use parking_lot::Mutex;
use zstd::zstd_safe::{self, CCtx, DCtx};

/// Larger values, entries and pieces are stored as they are.
pub const PLAIN_BYTES_MAX: usize = 4 << 20;
/// The fastest level that has entropy coding.
const LEVEL: i32 = 1;
/// For bytes that are stored only for minutes. It saves a third of a Pod instead of two thirds, in less than a third of the time.
const QUICK_LEVEL: i32 = -20;
/// At [`LEVEL`], zstd indexes only this much of a base. The next level is as fast for a delta, and covers any base.
const INDEXED_BASE_BYTES: usize = 128 << 10;
/// Compression must save this much, and an eighth of the value, to pay for its headers and for slower reads.
const SAVED_BYTES_MIN: usize = 32;
/// The number of bytes that [`sample`] returns.
const SAMPLES: usize = 256;
/// That many random bytes have 162 different values on average, with a deviation of 5. With 7 bits of entropy per byte,
/// which would just save an eighth, they have 111.
const RANDOM_DISTINCT_MIN: usize = 145;
/// That many random base64 digits have 63 different values on average, with a deviation of 1.
const BASE64_DISTINCT_MIN: usize = 58;
/// Base64 is sampled in runs of this length, because single bytes can all fall on letters of repetitive JSON.
const RUN_BYTES: usize = 16;
/// The first three bytes of a gzip stream, in base64.
const GZIP_IN_BASE64: &[u8] = b"H4sI";
/// The most that is searched for those bytes. It fits the metadata of a Secret.
const PREAMBLE_BYTES_MAX: usize = 4096;
/// A context takes up to 1 MiB, so idle ones are pooled instead of being kept by each thread.
const IDLE_CONTEXTS_MAX: usize = 4;

static COMPRESSORS: Mutex<Vec<CCtx<'static>>> = Mutex::new(Vec::new());
static DECOMPRESSORS: Mutex<Vec<DCtx<'static>>> = Mutex::new(Vec::new());

/// Runs `work` with a pooled context. A context that has failed is not used again.
fn with_context<C: Default, T>(pool: &Mutex<Vec<C>>, work: impl FnOnce(&mut C) -> Option<T>) -> Option<T> {
    let idle = pool.lock().pop();
    let mut context = idle.unwrap_or_default();
    let result = work(&mut context)?;
    let mut pool = pool.lock();
    if pool.len() < IDLE_CONTEXTS_MAX {
        pool.push(context);
    }
    Some(result)
}

/// Returns whether zstd takes `value` as plain content if it is the dictionary. It would parse one that begins with
/// its magic number.
pub(crate) fn can_be_base(value: &[u8]) -> bool {
    !value.starts_with(&zstd_safe::MAGIC_DICTIONARY.to_le_bytes())
}

/// Returns whether bytes from all over `value` are as varied as encrypted or compressed data. That is much cheaper to find
/// out than an attempt at compression. It misses only the saving on random data that repeats itself.
fn looks_random(value: &[u8]) -> bool {
    count_distinct(sample(value)) >= RANDOM_DISTINCT_MIN
}

/// Returns whether `value` is gzip in base64 after a short preamble, as a Helm release is. Compression would save only a
/// quarter, and a change alters the rest of the stream, so deltas do not pay. Other base64, such as a bundle of
/// certificates, can shrink much more.
fn looks_like_encoded_gzip(value: &[u8]) -> bool {
    let (preamble, rest) = value.split_at(PREAMBLE_BYTES_MAX.min(value.len() / 8));
    let mut runs = rest
        .chunks((rest.len() / SAMPLES).max(1))
        .take(SAMPLES)
        .flat_map(|chunk| chunk.iter().take(RUN_BYTES));
    runs.all(|byte| byte.is_ascii_alphanumeric() || matches!(*byte, b'+' | b'/' | b'='))
        && count_distinct(sample(rest)) >= BASE64_DISTINCT_MIN
        && preamble.windows(GZIP_IN_BASE64.len()).any(|bytes| bytes == GZIP_IN_BASE64)
}

/// Returns evenly spaced bytes of `value`.
fn sample(value: &[u8]) -> impl Iterator<Item = u8> {
    value.iter().step_by((value.len() / SAMPLES).max(1)).take(SAMPLES).copied()
}

fn count_distinct(bytes: impl Iterator<Item = u8>) -> usize {
    let mut seen = [false; 256];
    bytes.for_each(|byte| seen[usize::from(byte)] = true);
    seen.iter().filter(|is_seen| **is_seen).count()
}

/// Returns a frame that holds `value`, unless that saves too little. The frame may refer to `base`, which is empty or
/// passes [`can_be_base`].
pub fn compress(value: &[u8], base: &[u8]) -> Option<Vec<u8>> {
    compress_at(if base.len() > INDEXED_BASE_BYTES { LEVEL + 1 } else { LEVEL }, value, base)
}

fn compress_at(level: i32, value: &[u8], base: &[u8]) -> Option<Vec<u8>> {
    if value.len() > PLAIN_BYTES_MAX || looks_random(value) || looks_like_encoded_gzip(value) {
        return None;
    }
    let mut frame = Vec::with_capacity(zstd_safe::compress_bound(value.len()));
    with_context(&COMPRESSORS, |context| context.compress_using_dict(&mut frame, value, base, level).ok())?;
    saves_enough(&frame, value).then_some(frame)
}

pub(crate) fn saves_enough(frame: &[u8], value: &[u8]) -> bool {
    frame.len() + SAVED_BYTES_MIN.max(value.len() / 8) <= value.len()
}

/// Returns the content of a frame, or `None` unless it is valid and exactly `len` bytes long.
pub fn decompress(frame: &[u8], base: &[u8], len: usize) -> Option<Vec<u8>> {
    let mut value = (len <= PLAIN_BYTES_MAX).then(|| Vec::with_capacity(len))?;
    append_decompressed(frame, base, len, &mut value).map(|()| value)
}

/// Writes into the spare capacity of `out`, which therefore need not be zeroed.
fn append_decompressed(frame: &[u8], base: &[u8], len: usize, out: &mut Vec<u8>) -> Option<()> {
    let mut end = Cursor::new(out);
    end.set_position(end.get_ref().len() as u64);
    let written =
        with_context(&DECOMPRESSORS, |context| context.decompress_using_dict(&mut end, frame, base).ok())?;
    (written == len).then_some(())
}

/// Compresses each of `values`, which are slices of `data` in ascending order. Other slices are ignored. Returns `None`
/// if no value shrinks.
pub fn pack<'a>(data: &'a [u8], values: impl IntoIterator<Item = &'a [u8]>) -> Option<Vec<u8>> {
    pack_at(LEVEL, data, values)
}

/// Like [`pack`], for frames that no peer or segment takes over.
pub(crate) fn pack_quickly<'a>(
    data: &'a [u8],
    values: impl IntoIterator<Item = &'a [u8]>,
) -> Option<Vec<u8>> {
    pack_at(QUICK_LEVEL, data, values)
}

fn pack_at<'a>(level: i32, data: &'a [u8], values: impl IntoIterator<Item = &'a [u8]>) -> Option<Vec<u8>> {
    if data.len() > PLAIN_BYTES_MAX {
        return None;
    }
    let (mut packed, mut done) = (Vec::new(), 0);
    for value in values {
        let start = value.as_ptr().addr().wrapping_sub(data.as_ptr().addr());
        let is_next = (done..=data.len()).contains(&start) && value.len() <= data.len() - start;
        if is_next && let Some(frame) = compress_at(level, value, &[]) {
            put_part(&mut packed, start - done, &data[done..start]);
            put_part(&mut packed, value.len(), &frame);
            done = start + value.len();
        }
    }
    (done > 0).then(|| {
        put_part(&mut packed, data.len() - done, &data[done..]);
        packed
    })
}

/// Packs data of which one value of `len` bytes is a frame already. Returns `None` if [`unpack`] would refuse the size.
pub fn pack_frame(before: &[u8], len: usize, frame: &[u8], after: &[u8]) -> Option<Vec<u8>> {
    if before.len() + len + after.len() > PLAIN_BYTES_MAX {
        return None;
    }
    let mut packed = Vec::with_capacity(before.len() + frame.len() + after.len() + 3 * size_of::<[u32; 2]>());
    put_part(&mut packed, before.len(), before);
    put_part(&mut packed, len, frame);
    put_part(&mut packed, after.len(), after);
    Some(packed)
}

fn put_part(packed: &mut Vec<u8>, len: usize, stored: &[u8]) {
    if len > 0 {
        packed.put_u32_le(len as u32);
        packed.put_u32_le(stored.len() as u32);
        packed.extend_from_slice(stored);
    }
}

/// Reverses [`pack`]. Returns `None` if the input is invalid. The caller verifies a checksum first.
pub fn unpack(mut packed: &[u8]) -> Option<Vec<u8>> {
    let (mut rest, mut total) = (packed, 0_usize);
    while !rest.is_empty() {
        total = total.checked_add(take_part(&mut rest)?.0).filter(|total| *total <= PLAIN_BYTES_MAX)?;
    }
    let mut data = Vec::with_capacity(total);
    while let Some((len, stored)) = take_part(&mut packed) {
        if stored.len() == len {
            data.extend_from_slice(stored);
        } else {
            append_decompressed(stored, &[], len, &mut data)?;
        }
    }
    Some(data)
}

/// Unpacked data with the frames of its values, so that they need not be compressed again.
#[derive(Clone, Default)]
pub struct Unpacked {
    data: Bytes,
    /// The offset and length of each value in `data`, in ascending order, with its frame.
    frames: Vec<((usize, usize), Bytes)>,
}

impl Unpacked {
    /// Like [`unpack`].
    pub fn new(packed: &Bytes) -> Option<Self> {
        let mut unpacked = Self::plain(unpack(packed)?.into());
        let (mut rest, mut offset) = (&packed[..], 0);
        while let Some((len, stored)) = take_part(&mut rest) {
            if stored.len() != len {
                unpacked.frames.push(((offset, len), packed.slice_ref(stored)));
            }
            offset += len;
        }
        Some(unpacked)
    }

    /// Wraps data that was never packed.
    pub fn plain(data: Bytes) -> Self {
        Self { data, frames: Vec::new() }
    }

    pub fn data(&self) -> &Bytes {
        &self.data
    }

    pub fn has_frames(&self) -> bool {
        !self.frames.is_empty()
    }

    /// Returns the frame that `value` came from. Only a slice of [`Self::data`] has one, and an equal copy has none.
    pub fn frame_of(&self, value: &[u8]) -> Option<&[u8]> {
        let place = (value.as_ptr().addr().wrapping_sub(self.data.as_ptr().addr()), value.len());
        let at = self.frames.binary_search_by_key(&place, |(place, _)| *place).ok()?;
        Some(&self.frames[at].1)
    }
}

fn take_part<'a>(packed: &mut &'a [u8]) -> Option<(usize, &'a [u8])> {
    let (len, stored_len) = (packed.try_get_u32_le().ok()?, packed.try_get_u32_le().ok()?);
    Some((len as usize, packed.split_off(..stored_len as usize)?))
}

#[cfg(test)]
pub(crate) mod tests {
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};

    use super::*;

    pub(crate) fn noise(seed: u64, len: usize) -> Vec<u8> {
        let mut bytes = vec![0; len];
        StdRng::seed_from_u64(seed).fill(&mut bytes[..]);
        bytes
    }

    /// Returns random text that shrinks to a little over half.
    pub(crate) fn text(seed: u64, len: usize) -> Vec<u8> {
        noise(seed, len).into_iter().map(|byte| b'a' + byte % 16).collect()
    }

    #[test]
    fn any_slices_of_any_data_come_back() {
        let mut random = StdRng::seed_from_u64(1);
        let mut packed_count = 0;
        for seed in 0..200 {
            let data = [text(seed, 900), noise(seed, 300), vec![0; 800]].concat();
            let foreign = text(seed, 500);
            let mut values = vec![&foreign[..]];
            for _ in 0..random.random_range(0..5) {
                let start = random.random_range(0..=data.len());
                values.push(&data[start..random.random_range(start..=data.len())]);
            }
            if let Some(packed) = pack(&data, values) {
                assert!(packed.len() < data.len());
                assert_eq!(unpack(&packed), Some(data));
                packed_count += 1;
            }
        }
        assert!(packed_count > 100, "{packed_count}");
    }

    #[test]
    fn only_an_exact_slice_of_unpacked_data_has_a_frame() {
        let data = text(1, 3000);
        let unpacked = Unpacked::new(&pack(&data, [&data[100..2100]]).unwrap().into()).unwrap();
        let own = unpacked.data();
        assert_eq!(unpacked.frame_of(&own[100..2100]), compress(&data[100..2100], &[]).as_deref());
        for other in [&own[100..2099], &own[101..2101], &own[..100], &data[100..2100]] {
            assert_eq!(unpacked.frame_of(other), None);
        }
    }

    #[test]
    fn a_small_change_is_a_small_delta_at_any_size() {
        for len in [10_000, 60_000, INDEXED_BASE_BYTES, INDEXED_BASE_BYTES + 1, 200_000, 256 << 10] {
            let base = text(1, len);
            let mut value = base.clone();
            value[len / 2] = b'!';
            let delta = compress(&value, &base).unwrap();
            assert!(delta.len() < len / 50, "{} bytes for {len}", delta.len());
            assert_eq!(decompress(&delta, &base, len), Some(value));
        }
    }

    #[test]
    fn equal_values_do_not_shrink_each_other() {
        let size = |second| {
            let data = [text(1, 2000), text(second, 2000)].concat();
            pack(&data, data.chunks(2000)).unwrap().len()
        };
        assert!(size(1).abs_diff(size(2)) < 50, "{} and {}", size(1), size(2));
    }

    #[test]
    fn only_noise_is_skipped_without_an_attempt() {
        let count = |make: fn(u64, usize) -> Vec<u8>| {
            (0..200).filter(|seed| looks_random(&make(*seed, 1024 + 77 * *seed as usize))).count()
        };
        assert!(count(noise) >= 198);
        assert_eq!(count(text), 0);
        assert_eq!(count(|seed, len| noise(seed, len).into_iter().map(|byte| byte % 128).collect()), 0);
        assert_eq!(count(|seed, len| [noise(seed, len), text(seed, len)].concat()), 0);
        assert!(!looks_random(&[]));
    }

    #[test]
    fn base64_stays_plain_only_if_it_is_gzip_and_most_of_the_value() {
        const DIGITS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/";
        let json = |count: usize| br#"{"name":"app","image":"registry/app:1.2","ready":true},"#.repeat(count);
        for seed in 0..20 {
            let len = 20_000 + 4001 * seed as usize;
            let base64: Vec<u8> =
                noise(seed, len).into_iter().map(|byte| DIGITS[usize::from(byte % 64)]).collect();
            let gzip = [GZIP_IN_BASE64, &base64[..]].concat();
            for (name, value, is_plain) in [
                ("a release", gzip.clone(), true),
                ("a Secret", [json(15), gzip.clone(), b"\x1a\x12helm.sh/release.v1".to_vec()].concat(), true),
                ("other base64", base64, false),
                ("JSON after it", [gzip.clone(), json(len / 500)].concat(), false),
                ("JSON before it", [json(len / 200), gzip].concat(), false),
                ("few digits", [GZIP_IN_BASE64.to_vec(), text(seed, len)].concat(), false),
            ] {
                assert_eq!(compress(&value, &[]).is_none(), is_plain, "{name}, seed {seed}");
            }
        }
        assert!(!looks_like_encoded_gzip(&[]));
    }

    #[test]
    fn noise_and_oversized_data_are_not_packed() {
        for data in [noise(1, 15_000), vec![0; PLAIN_BYTES_MAX + 1]] {
            assert_eq!(pack(&data, [&data[..15_000]]), None);
        }
    }

    #[test]
    fn a_wrong_or_excessive_length_is_refused() {
        let data = vec![0; PLAIN_BYTES_MAX];
        let packed = pack(&data, [&data[..]]).unwrap();
        assert_eq!(unpack(&packed), Some(data));
        assert_eq!(unpack(&packed.repeat(2)), None);
        assert_eq!(unpack(&packed[..packed.len() - 1]), None);
        for len in [0, PLAIN_BYTES_MAX as u32 - 1, u32::MAX] {
            assert_eq!(unpack(&[&len.to_le_bytes(), &packed[4..]].concat()), None);
        }
        let frame = compress(&[0; 1000], &[]).unwrap();
        assert!([999, 1001, usize::MAX].iter().all(|len| decompress(&frame, &[], *len).is_none()));
    }
}
