//! Notices a list of times that was left in the class folder when the submissions were replaced.

use crate::grades::attempts::Attempt;
use crate::grades::member::{Member, PEOPLE_FILE};
use crate::grades::store::Store;
use crate::submissions::{Batch, Concern, Flag, TimeSource};
use labs::error::CliError;
use std::collections::{BTreeMap, BTreeSet};

/// Flags the submissions whose listed time an earlier run has seen with other files.
pub(crate) fn add_flags(batch: &mut Batch, store: &Store) -> Result<(), CliError> {
    let members: Vec<Member> = store.read_json(PEOPLE_FILE)?.unwrap_or_default();
    // The students' earlier work may have had other IDs.
    let mut records: BTreeMap<&String, Vec<&String>> = BTreeMap::new();
    for member in &members {
        records.entry(&member.id).or_default().extend(member.submissions());
    }
    let mut earlier_ids: BTreeMap<&String, BTreeSet<&String>> = BTreeMap::new();
    for student in &batch.matches.people {
        if let Some(id) = &student.submission {
            let own = records.get(&student.person.id).into_iter().flatten().copied();
            earlier_ids.entry(id).or_default().extend(own);
        }
    }

    let mut is_stale = false;
    for submission in batch.submissions.iter_mut().filter(|submission| !submission.has_entered_time)
    {
        let Some(listed) = submission.submitted().filter(|time| time.source == TimeSource::List)
        else {
            continue;
        };
        let mut ids = earlier_ids.get(&submission.id).cloned().unwrap_or_default();
        ids.insert(&submission.id);
        let mut attempts = Vec::new();
        for id in ids {
            attempts.extend(store.attempts(id)?.into_iter().filter(|old| old.submitted == listed));
        }

        // The files that had this time first are not in doubt. Later ones are stored with the flag.
        let flag = Flag::reused_time(listed.time);
        let is_original = |old: &Attempt| {
            old.first_result().map(|result| &result.files) == batch.hashes.get(&submission.id)
                && !old.flags.contains(&flag)
        };
        if !attempts.is_empty() && !attempts.iter().any(is_original) {
            submission.flags.retain(|known| *known != flag);
            submission.flags.push(flag);
            is_stale = true;
        }
    }

    for submission in &mut batch.submissions {
        // `Untimed` does not replace this doubt, because it is shown only with an extension.
        let is_flagged = submission.flags.iter().any(|flag| flag.concern != Concern::Untimed);
        if is_stale && submission.submitted_at.is_none() && !is_flagged {
            let message = "The list of times lacks this upload, and may be out of date.";
            submission.flags.push(Flag::maybe_later(message));
        }
    }
    Ok(())
}
