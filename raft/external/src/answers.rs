//! Parses the answers of a student's Raft core in another language, and brings them into a form in
//! which they can be compared.

use crate::wire::{Answer, Effect};
use rustc_hash::FxHashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

/// A report quotes this much of a line.
pub(crate) const MAX_QUOTE_BYTES: usize = 480;
/// This much of an answer is kept, because only a whole one can be shown in Python's notation.
const MAX_KEPT_BYTES: usize = 4 << 10;
const MAX_CACHED_ANSWERS: usize = 256;
const MAX_CACHED_ANSWER_BYTES: usize = 16 << 10;

/// A valid answer.
#[derive(Clone)]
pub(crate) struct Parsed {
    pub(crate) answer: Answer,
    /// The start of its text.
    pub(crate) quote: Arc<str>,
    /// A hash of its effects, state and error, with which replays are compared.
    pub(crate) digest: u64,
}

/// Recent answers, by their text. Most answers repeat one, as those to heartbeats do, and parsing
/// takes longer than the simulation.
#[derive(Default)]
pub(crate) struct AnswerCache(FxHashMap<Vec<u8>, Parsed>);

impl AnswerCache {
    pub(crate) fn parse(&mut self, bytes: &[u8]) -> serde_json::Result<Parsed> {
        if bytes.len() > MAX_CACHED_ANSWER_BYTES {
            return parse(bytes);
        }
        if let Some(parsed) = self.0.get(bytes) {
            return Ok(parsed.clone());
        }

        let parsed = parse(bytes)?;
        if self.0.len() == MAX_CACHED_ANSWERS {
            self.0.clear();
        }
        self.0.insert(bytes.to_vec(), parsed.clone());
        Ok(parsed)
    }
}

fn parse(bytes: &[u8]) -> serde_json::Result<Parsed> {
    let mut answer: Answer = serde_json::from_slice(bytes)?;
    sort_sends(&mut answer.effects);

    let mut hasher = DefaultHasher::new();
    (&answer.effects, &answer.state, &answer.error).hash(&mut hasher);
    Ok(Parsed { answer, quote: quote(bytes), digest: hasher.finish() })
}

/// Returns the start of an answer, for reports.
pub(crate) fn quote(bytes: &[u8]) -> Arc<str> {
    let start = &bytes[..bytes.len().min(MAX_KEPT_BYTES)];
    String::from_utf8_lossy(start).trim_end().into()
}

/// Orders the sends between two writes: the first one to each server, then the second, and so on.
/// The order in which a program iterates over its peers then makes no difference.
fn sort_sends(effects: &mut [Effect]) {
    let is_write = |effect: &Effect| {
        use Effect::{Compact, WriteLog, WriteSnapshot, WriteTerm};
        matches!(effect, WriteTerm { .. } | WriteLog { .. } | WriteSnapshot { .. } | Compact { .. })
    };
    for effects in effects.split_mut(is_write) {
        // Take the sends out, and number those to each server. A placeholder fills the gap.
        let mut counts = [0_usize; 256];
        let mut positions = Vec::new();
        let mut sends = Vec::new();
        for (position, effect) in effects.iter_mut().enumerate() {
            if let Effect::Send { to, .. } = *effect {
                counts[usize::from(to)] += 1;
                positions.push(position);
                let send = std::mem::replace(effect, Effect::Compact { upto: 0 });
                sends.push((counts[usize::from(to)], to, send));
            }
        }

        // Put them back into the same positions, in order.
        sends.sort_by_key(|(count, to, _)| (*count, *to));
        for (position, (_, _, send)) in positions.into_iter().zip(sends) {
            effects[position] = send;
        }
    }
}
