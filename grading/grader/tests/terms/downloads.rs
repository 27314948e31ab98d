//! Writes uploads and their times as each platform does.

use super::kit;
use super::term::{
    DAY, Platform, Student, Term, Time, Upload, deadline, head, local, release_time, timestamp,
};
use labs::files::Files;

pub(super) fn zip(files: &Files) -> Vec<u8> {
    let entries = files.iter().map(|(path, bytes)| (path.as_str(), bytes.as_slice()));
    crate::intake::zip(&Vec::from_iter(entries))
}

/// Returns the content of a lab's download.
pub(super) fn files(term: &Term, lab: usize, now: Time) -> Files {
    let mut download = Files::new();
    for upload in term.download(lab, now) {
        let name = entry_name(term, upload);
        let files = kit::files(&upload.work);
        if term.platform != Platform::Gradescope {
            download.insert(name, zip(&files));
            continue;
        }
        download.extend(files.into_iter().map(|(path, bytes)| (format!("{name}/{path}"), bytes)));
        let metadata = download.entry("submission_metadata.yml".to_owned()).or_default();
        metadata.extend(gradescope_metadata(term, upload).bytes());
    }
    download
}

/// Returns how a student's names start in Brightspace's downloads.
pub(super) fn brightspace_prefix(student: usize) -> String {
    format!("5550{student}-")
}

/// Moodle numbers the participants anew for each assignment.
fn participant(student: usize, lab: usize) -> usize {
    7000 + 100 * lab + student
}

fn entry_name(term: &Term, upload: &Upload) -> String {
    let Upload { student, lab, time, .. } = *upload;
    let Student { id, name, email } = &term.students[student];
    let number = format!("{time}{student}");
    match term.platform {
        Platform::Canvas => {
            let (first, last) = name.split_once(' ').expect("it has two words");
            let name = format!("{last}{first}").to_lowercase().replace(' ', "");
            // Canvas knows about extensions, but has no grace period.
            let due = deadline(lab) + term.labs[lab].extension(student, time) * DAY;
            let late = if time > due { "_LATE" } else { "" };
            format!("{name}{late}_{id}_{number}_raft.zip")
        }
        Platform::Moodle => {
            format!("{name}_{}_assignsubmission_file/raft.zip", participant(student, lab))
        }
        Platform::Gradescope => format!("submission_{number}"),
        Platform::Blackboard => {
            let time = local(time).strftime("%Y-%m-%d-%H-%M-%S");
            format!("Assignment {}_{id}_attempt_{time}_raft.zip", lab + 1)
        }
        Platform::Brightspace => {
            let time = local(time).strftime("%b %-d, %Y %-I%M %p");
            format!("{}880{lab} - {name} - {time}/raft.zip", brightspace_prefix(student))
        }
        Platform::Autolab => {
            let own = term.uploads.iter().filter(|it| it.student == student && it.lab == lab);
            format!("{email}_{}_handin.zip", own.filter(|it| it.time <= time).count())
        }
        Platform::Plain | Platform::Git => format!("{id}.zip"),
    }
}

fn gradescope_metadata(term: &Term, upload: &Upload) -> String {
    let mut text = format!("{}:\n  :submitters:\n", entry_name(term, upload));
    for member in term.labs[upload.lab].teammates(upload.student) {
        let Student { name, email, .. } = &term.students[*member];
        text += &format!("  - :name: {name}\n    :email: {email}\n");
    }
    text + &format!("  :created_at: {}.000000000 Z\n", timestamp(upload.time).strftime("%F %T"))
}

/// Returns whether a platform's downloads lack the times.
pub(super) fn needs_times(platform: Platform) -> bool {
    matches!(platform, Platform::Canvas | Platform::Moodle | Platform::Autolab | Platform::Plain)
}

/// Returns the list of the times at which each student last handed in a lab.
pub(super) fn times(term: &Term, lab: usize, now: Time) -> String {
    let mut worksheet =
        "Identifier,Full name,Email address,Last modified (submission)\n".to_owned();
    let mut list = "email,submission time\n".to_owned();
    for (student, Student { name, email, .. }) in term.students.iter().enumerate() {
        let time = match term.repositories.get(term.labs[lab].team_of(student)) {
            Some(commits) => Some(commits[head(commits, now.min(release_time(lab)))].pushed),
            None => {
                term.download(lab, now).iter().rfind(|it| it.student == student).map(|it| it.time)
            }
        };
        worksheet += &format!("Participant {},{name},{email},", participant(student, lab));
        if let Some(time) = time {
            worksheet += &format!("\"{}\"\n", local(time).strftime("%A, %-d %B %Y, %-I:%M %p"));
            list += &format!("{email},{}\n", local(time).strftime("%F %R"));
        } else {
            worksheet += "-\n";
        }
    }
    if term.platform == Platform::Moodle { worksheet } else { list }
}
