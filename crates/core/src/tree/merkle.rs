//! The hashes and the shape of the tree, as in RFC 6962, section 2.1. A range of leaves represents their subtree.

use std::ops::Range;

use sha2::{Digest, Sha256};

use crate::chain::Hash;

pub(super) fn node_hash(left: &Hash, right: &Hash) -> Hash {
    Sha256::new().chain_update([1]).chain_update(left).chain_update(right).finalize().into()
}

/// Computes the root of a tree whose leaves are in memory.
pub(super) fn root_of(leaves: &[impl AsRef<[u8]>]) -> Hash {
    match leaves {
        [] => Sha256::digest([]).into(),
        [leaf] => Sha256::new().chain_update([0]).chain_update(leaf).finalize().into(),
        _ => {
            let (left, right) = leaves.split_at(halves(&(0..leaves.len() as u64)).0.end as usize);
            node_hash(&root_of(left), &root_of(right))
        }
    }
}

/// The children of a subtree with at least two leaves. The left one is complete.
pub(super) fn halves(subtree: &Range<u64>) -> (Range<u64>, Range<u64>) {
    let middle = subtree.start + (1 << (subtree.end - subtree.start - 1).ilog2());
    (subtree.start..middle, middle..subtree.end)
}

/// Walks from the root towards a leaf until `is_goal`. Returns that subtree, and the siblings on the way up from it.
fn descend(
    size: u64,
    leaf: u64,
    is_goal: impl Fn(&Range<u64>) -> bool,
) -> (Range<u64>, Vec<Range<u64>>) {
    let (mut subtree, mut siblings) = (0..size, Vec::new());
    while !is_goal(&subtree) {
        let (left, right) = halves(&subtree);
        let (own, sibling) = if leaf < left.end { (left, right) } else { (right, left) };
        siblings.push(sibling);
        subtree = own;
    }
    siblings.reverse();
    (subtree, siblings)
}

/// The subtrees whose roots prove a leaf. `leaf` is below `size`.
pub(super) fn inclusion_path(leaf: u64, size: u64) -> Vec<Range<u64>> {
    descend(size, leaf, |subtree| *subtree == (leaf..leaf + 1)).1
}

/// The subtrees whose roots prove that a tree of `to` leaves begins with that of `from`, which is not larger.
pub(super) fn consistency_path(from: u64, to: u64) -> Vec<Range<u64>> {
    let Some(last) = from.checked_sub(1) else { return Vec::new() };
    let (common, mut path) = descend(to, last, |subtree| subtree.end == from);
    // The verifier has the root of the whole older tree.
    if common.start > 0 {
        path.insert(0, common);
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The leaves of Certificate Transparency's test vectors.
    const LEAVES: [&[u8]; 8] = [
        b"",
        b"\x00",
        b"\x10",
        b"\x20\x21",
        b"\x30\x31",
        b"\x40\x41\x42\x43",
        b"\x50\x51\x52\x53\x54\x55\x56\x57",
        b"\x60\x61\x62\x63\x64\x65\x66\x67\x68\x69\x6a\x6b\x6c\x6d\x6e\x6f",
    ];

    #[test]
    fn roots_match_the_vectors_of_certificate_transparency() {
        let roots = [
            "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855",
            "6e340b9cffb37a989ca544e6bb780a2c78901d3fb33738768511a30617afa01d",
            "fac54203e7cc696cf0dfcb42c92a1d9dbaf70ad9e621f4bd8d98662f00e3c125",
            "aeb6bcfe274b70a14fb067a5e5578264db0fa9b51af5e0ba159158f329e06e77",
            "d37ee418976dd95753c1c73862b9398fa2a2cf9b4ff0fdfe8b30cd95209614b7",
            "4e3bbb1f7b478dcfe71fb631631519a3bca12c9aefca1612bfce4c13a86264d4",
            "76e67dadbcdf1e10e1b74ddc608abd2f98dfb16fbce75277b5232a127f2087ef",
            "ddb89be403809e325750d3d263cd78929c2942b7942a34b77e122c9594a74c8c",
            "5dc9da79a70659a9ad559cb701ded9a2ab9d823aad2f4960cfe370eff4604328",
        ];
        for (size, root) in roots.into_iter().enumerate() {
            assert_eq!(blake3::Hash::from(root_of(&LEAVES[..size])).to_hex().as_str(), root);
        }
    }

    #[test]
    #[expect(clippy::many_single_char_names, reason = "the RFC names the nodes so")]
    fn paths_are_those_of_the_example_in_rfc_6962() {
        let [b, c, d, f, j] = [1..2, 2..3, 3..4, 5..6, 6..7];
        let [g, h, i, k, l] = [0..2, 2..4, 4..6, 0..4, 4..7];
        assert_eq!(inclusion_path(0, 7), [b, h, l.clone()]);
        assert_eq!(inclusion_path(3, 7), [c.clone(), g.clone(), l.clone()]);
        assert_eq!(inclusion_path(4, 7), [f, j.clone(), k.clone()]);
        assert_eq!(inclusion_path(6, 7), [i.clone(), k.clone()]);
        assert_eq!(consistency_path(3, 7), [c, d, g, l.clone()]);
        assert_eq!(consistency_path(4, 7), [l]);
        assert_eq!(consistency_path(6, 7), [i, j, k]);
        assert_eq!(consistency_path(0, 7), []);
        assert_eq!(consistency_path(7, 7), []);
    }
}
