//! Delta debugging: finds a small subset of a list that has the same effect as the whole list (Zeller and Hildebrandt,
//! 2002).

/// Returns a subset of `items` for which `still_fails` is still true, in the original order. `still_fails` must be true
/// for the full list. If `still_fails` is deterministic, the result is 1-minimal: no single item can be removed.
pub fn ddmin<T: Clone>(items: &[T], mut still_fails: impl FnMut(&[T]) -> bool) -> Vec<T> {
    let mut kept = items.to_vec();
    if kept.is_empty() || still_fails(&[]) {
        return Vec::new();
    }
    let mut parts = 2.min(kept.len());
    while kept.len() > 1 {
        let pieces = split(&kept, parts);
        let rest = |index: usize| -> Vec<T> {
            let others = pieces.iter().enumerate().filter(|(other, _)| *other != index);
            others.flat_map(|(_, piece)| piece.iter().cloned()).collect()
        };
        if let Some(piece) = pieces.iter().find(|piece| still_fails(piece)) {
            kept = piece.to_vec();
            parts = 2;
        } else if let Some(others) =
            (0..pieces.len()).map(rest).find(|others| parts > 2 && still_fails(others))
        {
            kept = others;
            parts = (parts - 1).max(2);
        } else if parts < kept.len() {
            parts = (parts * 2).min(kept.len());
        } else {
            break;
        }
        parts = parts.min(kept.len());
    }
    kept
}

/// Splits the items into `parts` chunks of nearly equal length.
fn split<T>(items: &[T], parts: usize) -> Vec<&[T]> {
    let mut rest = items;
    let mut pieces = Vec::new();
    for remaining in (1..=parts).rev() {
        let (piece, others) = rest.split_at(rest.len() / remaining);
        pieces.push(piece);
        rest = others;
    }
    pieces
}
