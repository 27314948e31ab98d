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

    // The number of pieces into which the list is split.
    let mut granularity = 2.min(current.len());
    while current.len() > 1 {
        let pieces = split(&current, granularity);
        if let Some(piece) = failing_piece(&pieces, &mut still_fails) {
            // One piece is enough, so start over with it.
            current = piece;
            granularity = 2;
        } else if let Some(complement) = failing_complement(&pieces, &mut still_fails) {
            // One piece is not needed, so continue with the others.
            current = complement;
            granularity = (granularity - 1).max(2);
        } else if granularity < current.len() {
            // Nothing can be removed, so try smaller pieces.
            granularity = (granularity * 2).min(current.len());
        } else {
            break;
        }
        granularity = granularity.min(current.len());
    }
    current
}

/// Returns the first piece that fails by itself.
fn failing_piece<T: Clone>(
    pieces: &[&[T]],
    still_fails: &mut impl FnMut(&[T]) -> bool,
) -> Option<Vec<T>> {
    for piece in pieces {
        if still_fails(piece) {
            return Some(piece.to_vec());
        }
    }
    None
}

/// Leaves out each piece in turn, and returns the first remainder that fails.
fn failing_complement<T: Clone>(
    pieces: &[&[T]],
    still_fails: &mut impl FnMut(&[T]) -> bool,
) -> Option<Vec<T>> {
    // With two pieces, each remainder is the other piece, which has been tried.
    if pieces.len() <= 2 {
        return None;
    }
    for index in 0..pieces.len() {
        let mut complement = pieces[..index].concat();
        complement.extend(pieces[index + 1..].concat());
        if still_fails(&complement) {
            return Some(complement);
        }
    }
    None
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
