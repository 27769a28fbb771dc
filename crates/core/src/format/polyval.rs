//! POLYVAL (RFC 8452), optimised for inputs as short as records.
//!
//! The `polyval` crate reduces its sum after every four blocks, and each reduction depends on the previous one.
//! With more precomputed powers of the key, a typical record needs only one reduction. Processors without
//! 256-bit carry-less multiplication fall back to the crate.

use polyval::Polyval;
use polyval::universal_hash::UniversalHash;

pub(super) type Block = [u8; 16];

/// POLYVAL under one key.
pub(super) struct Hasher {
    portable: Polyval,
    #[cfg(target_arch = "x86_64")]
    powers: Option<Box<x86::Powers>>,
}

impl Hasher {
    pub(super) fn new(key: Block) -> Self {
        let portable = Polyval::new(&key.into());
        Self {
            #[cfg(target_arch = "x86_64")]
            powers: x86::Powers::new(key, |power| hash_parts(&portable, &[&[power]])),
            portable,
        }
    }

    /// Hashes the blocks of all three parts, in order. `last` has at most two.
    #[inline]
    pub(super) fn hash(&self, first: Block, middle: &[Block], last: &[Block]) -> Block {
        #[cfg(target_arch = "x86_64")]
        if let Some(powers) = &self.powers {
            return powers.hash(first, middle, last);
        }
        hash_parts(&self.portable, &[&[first], middle, last])
    }
}

fn hash_parts(keyed: &Polyval, parts: &[&[Block]]) -> Block {
    let mut hash = keyed.clone();
    for part in parts {
        hash.update(polyval::Block::cast_slice_from_core(part));
    }
    hash.finalize().into()
}

#[cfg(target_arch = "x86_64")]
mod x86 {
    use std::arch::x86_64::{
        __m128i, __m256i, _mm_clmulepi64_si128, _mm_extract_epi64, _mm_set_epi64x,
        _mm_shuffle_epi32, _mm_xor_si128, _mm256_castsi256_si128, _mm256_clmulepi64_epi128,
        _mm256_extracti128_si256, _mm256_set_m128i, _mm256_setzero_si256, _mm256_xor_si256,
        _mm256_zextsi128_si256,
    };

    use super::Block;

    /// Blocks of the middle part that share a reduction.
    const STRIDE: usize = 28;
    /// The terms x^127, x^126 and x^121 of the field's polynomial, divided by x^64.
    const POLYNOMIAL: i64 = 0xc2 << 56;

    /// The powers of a key, the highest first. They exist only if the processor can use them.
    pub(super) struct Powers([Block; 1 + STRIDE + 2]);

    impl Powers {
        pub(super) fn new(key: Block, times_key: impl Fn(Block) -> Block) -> Option<Box<Self>> {
            let is_supported = is_x86_feature_detected!("avx2")
                && is_x86_feature_detected!("pclmulqdq")
                && is_x86_feature_detected!("vpclmulqdq");
            is_supported.then(|| {
                let (mut powers, mut next) = (Box::new(Self(Default::default())), key);
                for power in powers.0.iter_mut().rev() {
                    (*power, next) = (next, times_key(next));
                }
                powers
            })
        }

        #[inline]
        #[expect(unsafe_code, reason = "the instructions are detected at run time")]
        pub(super) fn hash(&self, first: Block, middle: &[Block], last: &[Block]) -> Block {
            // SAFETY: `new` has detected the instructions.
            unsafe { self.hash_strides(&first, middle, last) }
        }

        #[target_feature(enable = "avx2,pclmulqdq,vpclmulqdq")]
        fn hash_strides(&self, first: &Block, mut middle: &[Block], last: &[Block]) -> Block {
            let mut first = load(first);
            while let Some((stride, [next, rest @ ..])) = middle.split_at_checked(STRIDE) {
                first = _mm_xor_si128(self.hash_stride(first, stride, &[]), load(next));
                middle = rest;
            }
            let sum = self.hash_stride(first, middle, last);
            let (low, high) = (_mm_extract_epi64::<0>(sum), _mm_extract_epi64::<1>(sum));
            (i128::from(high) << 64 | i128::from(low.cast_unsigned())).to_le_bytes()
        }

        #[inline]
        #[target_feature(enable = "avx2,pclmulqdq,vpclmulqdq")]
        fn hash_stride(&self, first: __m128i, middle: &[Block], last: &[Block]) -> __m128i {
            let (higher, of_last) = self.0.split_at(self.0.len() - last.len());
            let (higher, of_middle) = higher.split_at(higher.len() - middle.len());
            let mut sum = Sum([_mm256_setzero_si256(); 3]);
            sum.add_blocks(middle, of_middle);
            sum.add_blocks(last, of_last);
            if let Some(power) = higher.last() {
                sum.add_one(first, power);
            }
            sum.reduce()
        }
    }

    /// A sum of products that is not reduced: its low, middle and high terms, in two lanes each.
    struct Sum([__m256i; 3]);

    impl Sum {
        #[inline]
        #[target_feature(enable = "avx2,vpclmulqdq")]
        fn add_blocks(&mut self, blocks: &[Block], powers: &[Block]) {
            let ((blocks, odd), (powers, of_odd)) = (blocks.as_chunks(), powers.as_chunks());
            let pair = |[low, high]: &[Block; 2]| _mm256_set_m128i(load(high), load(low));
            for (blocks, powers) in blocks.iter().zip(powers) {
                self.add(pair(blocks), pair(powers));
            }
            if let ([block], [power]) = (odd, of_odd) {
                self.add_one(load(block), power);
            }
        }

        #[inline]
        #[target_feature(enable = "avx2,vpclmulqdq")]
        fn add_one(&mut self, block: __m128i, power: &Block) {
            self.add(_mm256_zextsi128_si256(block), _mm256_zextsi128_si256(load(power)));
        }

        #[inline]
        #[target_feature(enable = "avx2,vpclmulqdq")]
        fn add(&mut self, blocks: __m256i, powers: __m256i) {
            let [low, middle, high] = &mut self.0;
            *low = _mm256_xor_si256(*low, _mm256_clmulepi64_epi128::<0x00>(blocks, powers));
            *middle = _mm256_xor_si256(*middle, _mm256_clmulepi64_epi128::<0x01>(blocks, powers));
            *middle = _mm256_xor_si256(*middle, _mm256_clmulepi64_epi128::<0x10>(blocks, powers));
            *high = _mm256_xor_si256(*high, _mm256_clmulepi64_epi128::<0x11>(blocks, powers));
        }

        /// Montgomery reduction: each of two steps divides a term by x^64, and adds it to the next higher one.
        #[inline]
        #[target_feature(enable = "avx2,pclmulqdq")]
        fn reduce(self) -> __m128i {
            let joined = |lanes| {
                _mm_xor_si128(_mm256_castsi256_si128(lanes), _mm256_extracti128_si256::<1>(lanes))
            };
            let fold = |term, higher| {
                let product = _mm_clmulepi64_si128::<0>(term, _mm_set_epi64x(0, POLYNOMIAL));
                let swapped = _mm_shuffle_epi32::<0x4e>(term);
                _mm_xor_si128(_mm_xor_si128(higher, swapped), product)
            };
            let [low, middle, high] = self.0;
            fold(fold(joined(low), joined(middle)), joined(high))
        }
    }

    #[inline]
    #[target_feature(enable = "avx2")]
    fn load(block: &Block) -> __m128i {
        let number = i128::from_le_bytes(*block);
        _mm_set_epi64x((number >> 64) as i64, number as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_of_the_rfc_comes_out() {
        let [key, first, second, hash] = [
            0x2562_9347_5892_4276_1d31_f826_ba4b_757b,
            0x4f4f_9566_8c83_dfb6_4017_62bb_2d01_a262,
            0xd1a2_4ddd_2721_d006_bbe4_5f20_d3c9_f362,
            0xf7a3_b47b_8461_19fa_e5b7_866c_f5e5_b77e,
        ]
        .map(u128::to_be_bytes);
        assert_eq!(Hasher::new(key).hash(first, &[second], &[]), hash);
    }

    #[test]
    fn every_length_has_the_hash_of_the_crate() {
        let mut random = blake3::Hasher::new().finalize_xof();
        for (middle, last) in (0..130).flat_map(|middle| [0, 1, 2].map(|last| (middle, last))) {
            let mut blocks = vec![Block::default(); 2 + middle + last];
            random.fill(blocks.as_flattened_mut());
            let hasher = Hasher::new(blocks[0]);
            let own = hasher.hash(blocks[1], &blocks[2..2 + middle], &blocks[2 + middle..]);
            assert_eq!(own, hash_parts(&hasher.portable, &[&blocks[1..]]), "{middle}, {last}");
        }
    }
}
