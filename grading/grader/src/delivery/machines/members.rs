//! Merges the machines' records of the students.
//!
//! Every machine records the whole class, but machines can run at different times. For each part,
//! the submission and its time therefore come from the folder that has its results.

use super::folder::{Folder, graded_parts};
use crate::grades::gradebook::Member;
use anyhow::bail;

/// What one folder says about a student.
#[derive(Clone, Copy)]
struct Record<'a> {
    folder: &'a Folder,
    member: &'a Member,
}

/// Returns all members of the class. For the parts and submissions that the machines have not
/// graded, they keep what `out` has recorded.
pub(super) fn merge(machines: &[Folder], out: &Folder) -> anyhow::Result<Vec<Member>> {
    let parts = &graded_parts(machines) | &out.parts();
    let is_graded = |member: &Member, part: &str| {
        machines.iter().any(|machine| machine.result(member, part).is_some())
    };
    let mut former = Vec::from_iter(&out.members);

    let mut members = Vec::new();
    for records in &records_by_student(machines) {
        // A student who submitted after one machine started is known only to later ones.
        let mut candidates = records.iter().map(|record| record.member);
        let submitted = candidates.find(|member| member.submission.is_some());
        let mut member = submitted.unwrap_or(records[0].member).clone();

        let position = former.iter().position(|old| old.id == member.id);
        let old = position.map(|position| former.remove(position));
        if let Some(old) = old {
            member.submission = member.submission.or(old.submission.clone());
            member.replaced.extend(old.replaced.clone());
        }

        for part in &parts {
            let unchanged =
                old.filter(|old| out.result(old, part).is_some() && !is_graded(old, part));
            // The ledger can have work for a part that the student has lost.
            let is_unassigned = old.is_some_and(|old| old.unsubmitted.contains(*part));
            if let Some(source) = find_source(records, part)?.or(unchanged) {
                member.copy_part(source, part);
            } else if is_unassigned
                || is_graded(&member, part)
                || out.result(&member, part).is_some()
            {
                member.assign(part, None);
            }
        }
        members.push(member);
    }

    // Without a class list, the machines do not know the students who have skipped this lab.
    former.retain(|old| {
        old.submission.is_some() && members.iter().all(|new| new.submission != old.submission)
    });
    members.extend(former.into_iter().cloned());
    Ok(members)
}

/// Groups the records by student, in the order of the class list.
fn records_by_student(machines: &[Folder]) -> Vec<Vec<Record<'_>>> {
    let mut students: Vec<Vec<Record<'_>>> = Vec::new();
    for folder in machines {
        for member in &folder.members {
            // One folder has an ID twice if a submission that counts for nobody has a student's.
            let known = students.iter_mut().find(|records| {
                records[0].member.id == member.id
                    && records.iter().all(|record| !std::ptr::eq(record.folder, folder))
            });
            match known {
                Some(records) => records.push(Record { folder, member }),
                None => students.push(vec![Record { folder, member }]),
            }
        }
    }
    students
}

/// Returns the record of the machine that has graded a student's work for a part, if any has.
fn find_source<'a>(records: &[Record<'a>], part: &str) -> anyhow::Result<Option<&'a Member>> {
    let mut sources = records.to_vec();
    sources.retain(|record| record.folder.result(record.member, part).is_some());

    // Only the machine of a student's former team knows that its work still counts.
    if let Some(record) = sources.iter().find(|record| record.member.earlier.contains_key(part)) {
        return Ok(Some(record.member));
    }
    if let [first, second, ..] = sources[..] {
        bail!(
            "{} and {} count different submissions for {part} of {}. Run both again with the same \
             submissions and class list",
            first.folder,
            second.folder,
            first.member.display_name()
        );
    }
    Ok(sources.first().map(|record| record.member))
}
