//! Decides when neighbouring files of different sizes are merged.

/// Number of adjacent files of one tier that triggers a merge.
const FAN_OUT: usize = 4;

/// If a merge is due, returns the index of its first file. A merge always extends to the last file.
///
/// Files below `smallest` form the lowest size tier, and each further tier is four times larger. A
/// merge is due when four of the last files are in one tier and no later file is in a higher one.
/// This leaves at most three files per tier, and rewrites each row about once per tier.
pub(crate) fn first_to_merge(sizes: &[usize], smallest: usize) -> Option<usize> {
    let tier = |size: &usize| (size / smallest).checked_ilog(FAN_OUT).map_or(0, |tier| tier + 1);
    let largest = sizes.iter().map(tier).max()?;
    (0..=largest).find_map(|limit| {
        let small = sizes.iter().rev().take_while(|size| tier(size) <= limit);
        let (rows, of_this_size) = small
            .fold((0, 0), |(all, same), size| (all + 1, same + usize::from(tier(size) == limit)));
        (of_this_size >= FAN_OUT).then(|| sizes.len() - rows)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_are_few_files_and_each_row_is_rewritten_a_few_times() {
        let (mut files, mut rewritten, mut most) = (Vec::new(), 0, 0);
        for _ in 0..4096 {
            files.push(100);
            while let Some(start) = first_to_merge(&files, 100) {
                let merged: usize = files.drain(start..).sum();
                rewritten += merged;
                files.push(merged);
            }
            most = most.max(files.len());
        }
        assert_eq!(files.iter().sum::<usize>(), 409_600);
        assert!(most <= 21, "{most} files");
        assert!(rewritten <= 7 * 409_600, "{rewritten} rows for 409,600");
    }
}
