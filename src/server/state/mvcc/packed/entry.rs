//! The marks and the reference of an entry.

pub(super) const CURRENT: u8 = 1;
pub(super) const BASE: u8 = 2;
pub(super) const DELTA: u8 = 4;

/// The size and checksum of a value. The default is the empty value.
#[derive(Clone, Copy, Default)]
pub(super) struct Reference {
    pub(super) stored_len: u32,
    pub(super) len: u32,
    pub(super) checksum: u32,
}

impl Reference {
    pub(super) fn encode(self) -> [[u8; 4]; 3] {
        [self.stored_len, self.len, self.checksum].map(u32::to_le_bytes)
    }

    pub(super) fn parse(field: &[u8]) -> Option<Self> {
        match field.as_chunks() {
            ([], []) => Some(Self::default()),
            (&[stored_len, len, checksum], []) => {
                let [stored_len, len, checksum] = [stored_len, len, checksum].map(u32::from_le_bytes);
                (1..=len).contains(&stored_len).then_some(Self { stored_len, len, checksum })
            }
            _ => None,
        }
    }
}
