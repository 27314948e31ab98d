//! Delta debugging: finds a small subset of a list that has the same effect as the whole list
//! (Zeller and Hildebrandt, 2002).

/// Returns a subset of `items` for which `still_fails` is still true, in the original order.
/// `still_fails` must be true for the full list. If `still_fails` is deterministic, the result is
/// 1-minimal: no single item can be removed.
pub fn ddmin<T: Clone>(items: &[T], mut still_fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut current = items.to_vec();
    if current.is_empty() || still_fails(&[]) {
        return Vec::new();
    }
    let mut granularity = 2.min(current.len());
    while current.len() > 1 {
        let pieces = split(&current, granularity);
        let complement_of = |index: usize| -> Vec<T> {
            let others = pieces.iter().enumerate().filter(|(other, _)| *other != index);
            others.flat_map(|(_, piece)| piece.iter().cloned()).collect()
        };
        if let Some(piece) = pieces.iter().find(|piece| still_fails(piece)) {
            current = piece.to_vec();
            granularity = 2;
        } else if let Some(others) = (0..pieces.len())
            .map(complement_of)
            .find(|others| granularity > 2 && still_fails(others))
        {
            current = others;
            granularity = (granularity - 1).max(2);
        } else if granularity < current.len() {
            granularity = (granularity * 2).min(current.len());
        } else {
            break;
        }
        granularity = granularity.min(current.len());
    }
    current
}

/// Splits the items into `count` chunks of nearly equal length.
fn split<T>(items: &[T], count: usize) -> Vec<&[T]> {
    let mut rest = items;
    let mut pieces = Vec::new();
    for remaining in (1..=count).rev() {
        let (piece, others) = rest.split_at(rest.len() / remaining);
        pieces.push(piece);
        rest = others;
    }
    pieces
}
