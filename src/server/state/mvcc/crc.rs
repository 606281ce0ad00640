//! Joins two CRC-32Cs without their data.
//!
//! A CRC is the remainder of a polynomial over GF(2), so `crc(a + b) = crc(a) * x^(8 * len(b)) + crc(b)`. A table has
//! the powers of x for each byte of the length, so a join takes one multiplication for each nonzero byte. The crate's
//! own `crc32c_combine` squares a matrix for each bit instead, which takes longer than reading a Pod.

/// Polynomials are reflected: the highest bit is the coefficient of x^0.
const POLYNOMIAL: u32 = 0x82f6_3b78;
const ONE: u32 = 1 << 31;

/// `POWERS[place][digit]` is x^(8 * digit * 256^place).
static POWERS: [[u32; 256]; 4] = {
    let mut powers = [[ONE; 256]; 4];
    let mut step = ONE >> 8;
    let mut place = 0;
    while place < 4 {
        let mut digit = 1;
        while digit < 256 {
            powers[place][digit] = multiply(powers[place][digit - 1], step);
            digit += 1;
        }
        step = multiply(powers[place][255], step);
        place += 1;
    }
    powers
};

/// Returns the CRC of two runs of bytes, from the CRC of each and the length of the second.
pub(super) fn join(first: u32, second: u32, second_len: u32) -> u32 {
    let mut shifted = first;
    for (digit, powers) in second_len.to_le_bytes().into_iter().zip(&POWERS) {
        if digit != 0 {
            shifted = multiply(shifted, powers[usize::from(digit)]);
        }
    }
    shifted ^ second
}

const fn multiply(left: u32, mut right: u32) -> u32 {
    let mut product = 0;
    let mut bit = 32;
    while bit > 0 {
        bit -= 1;
        product ^= right & ((left >> bit) & 1).wrapping_neg();
        right = (right >> 1) ^ (POLYNOMIAL & (right & 1).wrapping_neg());
    }
    product
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_join_equals_the_crates_for_every_entry_of_the_table() {
        let single_digits = (0..4).flat_map(|place| (1..256).map(move |digit| digit << (8 * place)));
        for len in single_digits.chain([14_300, 0x0102_0304, u32::MAX]) {
            let expected = crc32c::crc32c_combine(0xdead_beef, 0x1234_5678, len as usize);
            assert_eq!(join(0xdead_beef, 0x1234_5678, len), expected, "{len} bytes");
        }
    }
}
