//! Synthetic Kubernetes objects of any size, made of Pods.

use std::io::Write;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;

use crate::pods;

/// Keeps the Pods of different objects apart.
const PART_STRIDE: usize = 131;

/// A custom resource that embeds manifests. An update changes its first manifest, and the status at its end.
pub(crate) fn json(key: usize, version: u64, length: usize) -> Bytes {
    let status = pods::small(key, version);
    let status = &status[status.len().saturating_sub(length / 2)..];
    let mut value = Vec::with_capacity(length);
    for manifest in manifests(key, version) {
        let missing = length - status.len() - value.len();
        value.extend_from_slice(&manifest[..missing.min(manifest.len())]);
        if missing <= manifest.len() {
            break;
        }
    }
    value.extend_from_slice(status);
    value.into()
}

/// A Helm release, which is gzip in base64.
pub(crate) fn helm(key: usize, version: u64, length: usize) -> Bytes {
    let compress = || {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        for manifest in manifests(key, version) {
            encoder.write_all(&manifest)?;
            encoder.flush()?;
            if encoder.get_ref().len() >= length / 4 * 3 {
                break;
            }
        }
        encoder.finish()
    };
    BASE64_STANDARD.encode(compress().expect("writing to memory cannot fail")).into()
}

fn manifests(key: usize, version: u64) -> impl Iterator<Item = Bytes> {
    (0..usize::MAX).map(move |part| pods::pod(key * PART_STRIDE + part, if part == 0 { version } else { 0 }))
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use super::*;

    #[test]
    fn objects_have_their_size_and_change_with_the_version() {
        for length in [50, 50_000] {
            assert_eq!(json(1, 0, length).len(), length);
        }
        assert_ne!(json(1, 0, 50_000), json(1, 1, 50_000));
        let release = helm(1, 2, 100_000);
        assert!((100_000..110_000).contains(&release.len()), "{}", release.len());
        let compressed = BASE64_STANDARD.decode(release).unwrap();
        let mut chart = Vec::new();
        flate2::read::GzDecoder::new(compressed.as_slice()).read_to_end(&mut chart).unwrap();
        assert!(chart.starts_with(&pods::pod(PART_STRIDE, 2)));
    }
}
