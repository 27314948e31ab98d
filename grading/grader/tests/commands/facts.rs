//! A grade rests on a recorded source, and a penalty on facts that agree.

use crate::course::{Course, TABLE};
use labs::git::Git;

const CLASS: &str = "id,name,email\nana,Ana Frost,a@x.edu\nbo,Bo Reed,b@x.edu\n";
const ALL: &str = "++++++++++";

fn moodle(course: &Course, name: &str, code: &str) {
    course.write(&format!("one/{name}_assignsubmission_file/election.rs"), code);
}

/// Returns a course whose students share a repository, and are a team in lab 2B.
fn course_with_repository() -> Course {
    let course = Course::new("");
    course.write("server/election.rs", ALL);
    // 1 October 2020, 10:00 UTC.
    let git = Git::at(&course.path("server")).as_kit().with_date(1_601_546_400);
    for command in ["init --quiet", "add .", "commit --quiet --message work"] {
        git.run(&Vec::from_iter(command.split(' '))).expect(command);
    }
    let url = course.path("server").display().to_string();
    let list = format!("id,Lab 2B team,repository\nana,T1,{url}\nbo,T1,{url}\n");
    course.write("class/class.csv", &list);
    course.write("one/Lab_ana_attempt_2020-10-01-12-00-00_election.rs", "+++");
    course
}

#[test]
fn clones_never_count_for_an_uploaded_part_in_either_order() {
    let import = "import --class ./class ./one --part lab2a";
    for (clone, totals) in
        [("clone ./class", "ana 13, bo 10?"), ("clone ./class --part lab2b", "ana 13, bo 10")]
    {
        for commands in [[import, clone], [clone, import]] {
            let course = course_with_repository();
            for command in commands {
                course.grade(command);
            }
            course.run("--part lab2b");
            assert_eq!(course.run("--part lab2a"), totals, "{commands:?}");
        }
    }
}

#[test]
fn two_sources_need_a_decision_until_staff_have_chosen() {
    let course = course_with_repository();
    course.import("./one --part lab2a");
    course.grade("clone ./class --part lab2a");
    assert_eq!(course.run("--part lab2a"), "ana 3?, bo 10");

    let table = course.read(TABLE);
    let edited =
        String::from_iter(table.split_inclusive('\n').filter(|row| !row.contains(",ana,")));
    course.write(TABLE, &edited);
    course.grade("clone ./class --part lab2a");
    assert_eq!(course.read(TABLE), edited);
    assert_eq!(course.run("--part lab2a"), "ana 3, bo 10");
}

#[test]
fn a_list_of_several_assignments_is_read_only_if_one_names_the_part() {
    let course = Course::new("id\n4101\n4102\n");
    course.write("one/frostana_4101_880001_election.rs", ALL);
    course.write("one/reedbo_LATE_4102_880002_election.rs", ALL);
    let report = "Student ID,Assignment Name,Submitted Date\n4101,Quiz,2020-10-09 12:00\n\
                  4102,Lab 02: Raft,2020-10-03 12:00\n4102,Lab 20,2020-10-07 12:00\n";
    course.write("late.csv", &report.replace("Lab 02: ", ""));
    let import = "import --class ./class ./one --part lab2a --times ./late.csv";
    assert!(course.try_grade(import).expect_err("it is ambiguous").message.contains("`Raft`"));

    course.write("late.csv", report);
    course.grade(import);
    assert_eq!(course.run(""), "4101 10, 4102 8");
}

#[test]
fn one_contradicted_mark_puts_every_penalty_in_doubt() {
    let course = Course::new("id\n4101\n4102\n");
    course.write("one/frostana_4101_880001_election.rs", ALL);
    course.write("one/reedbo_LATE_4102_880002_election.rs", ALL);
    course.write("times.csv", "id,time\n4101,2020-10-03 12:00\n4102,2020-10-04 12:00\n");
    course.import("./one --part lab2a --times ./times.csv");
    assert_eq!(course.run(""), "4101 8?, 4102 7?");

    course.write("class/class.csv", "id,extra days\n4101,2\n4102,\n");
    course.import("./one --part lab2a --times ./times.csv");
    assert_eq!(course.run(""), "4101 10, 4102 7");
}

#[test]
fn each_status_and_column_is_used_or_shown() {
    for (status, day, totals) in [
        ("Submitted for grading - 1 day 12 hours late -  - ", 3, "ana 8, bo 0"),
        ("Submitted for grading - Graded", 3, "ana 8?, bo 0"),
        ("Submitted for grading - 1 hour late", 1, "ana 10?, bo 0"),
        (
            "Submitted for grading - 1 hour late - Extension granted until: 2020-10-03 11:00",
            3,
            "ana 8?, bo 0",
        ),
        ("Draft (not submitted)", 1, "ana 10, bo 0"),
    ] {
        let course = Course::new(CLASS);
        course.write("class/Ana Frost_71_assignsubmission_file/election.rs", ALL);
        let titles = "Identifier,Full name,Status,Last modified (submission),Grade,Online text";
        course.write(
            "class/times.csv",
            &format!("{titles}\n71,Ana Frost,{status},2020-10-0{day} 12:00,5,Hi"),
        );
        assert_eq!(course.run("--part lab2a"), totals, "{status}");
        let page = course.read("grades/staff.html");
        assert!(page.contains("Online text") && !page.contains("`Grade`"));
        assert_eq!(page.contains("has no effect"), status.starts_with("Draft"), "{status}");
    }
}

#[test]
fn a_participants_number_is_neither_an_id_nor_a_group() {
    let course = Course::new("id,name,group\n71,Ana Frost,73\n72,Bo Reed,\n");
    moodle(&course, "Ana Frost_72", "+");
    moodle(&course, "Bo Reed_71", "++");
    moodle(&course, "Tutor_73", ALL);
    course.import("./one --part lab2a");
    assert_eq!(course.run("").replace('?', ""), "71 1, 72 2");
}

#[test]
fn one_unmatched_row_raises_one_question() {
    let course = Course::new("id,name\nana,Ana Frost\nbo,Bo Reed\ncy,Cy Hall\n");
    moodle(&course, "Tutor_73", ALL);
    course.import("./one --part lab2a");
    assert_eq!(course.run("").matches('?').count(), 1);
}

#[test]
fn a_question_names_what_was_uploaded() {
    let course = Course::new(CLASS);
    course.write("one/Ana Frost_71_assignsubmission_file/report.pdf", "");
    course.import("./one --part lab2a");
    course.run("");
    assert!(course.read("grades/staff.html").contains("report.pdf"));
}

#[test]
fn times_without_a_zone_follow_the_course() {
    let course = Course::new(CLASS);
    course.write("one/Lab_ana_attempt_2020-10-01-23-30-00_election.rs", ALL);
    course.import("./one --part lab2a");
    course.edit("class/rubric.toml", "UTC", "Asia/Tokyo");
    assert_eq!(course.run(""), "ana 10, bo 0");
    assert!(course.read("grades/staff.html").contains("imported in another time zone"));

    course.import("./one --part lab2a");
    assert_eq!(course.read(TABLE).matches("23:30:00 +09:00").count(), 1);
    assert_eq!(course.run(""), "ana 10, bo 0");
}

#[test]
fn no_lenient_rule_undoes_a_kept_extension() {
    for (old, new) in [("zone", "grace = '1 hour'\nzone"), ("10-01T", "10-02T")] {
        let course = Course::new("id,extra days\nana,4\n");
        course.write("class/Lab_ana_attempt_2020-10-04-12-00-00_election.rs", ALL);
        course.run("--part lab2a");
        course.write("class/class.csv", "id\nana\n");
        assert_eq!(course.run("--part lab2a"), "ana 10?");
        course.grade("settle ana keep --grades ./grades");
        course.edit("class/rubric.toml", old, new);
        assert_eq!(course.run("--part lab2a"), "ana 10", "{new}");
    }
}

#[test]
fn an_import_of_0_7_0_finds_a_name_that_it_garbled() {
    let course = Course::new("id,name\nzoe,Zoë Frost\n");
    moodle(&course, "Zoë Frost_71", ALL);
    course.import("./one --part lab2a");
    course.edit("class/imports/imports.json", "\"name\": \"Zoë", "\"name\": \"Zo├½");
    assert_eq!(course.run(""), "zoe 10");
}

#[test]
fn clones_keep_counting_for_the_parts_that_no_option_has_named() {
    for is_released in [true, false] {
        let course = course_with_repository();
        if is_released {
            // Kits up to 0.7.0 wrote no rows.
            course.grade("clone ./class");
            std::fs::remove_file(course.path(TABLE)).expect("it was written");
        }
        course.grade("clone ./class --part lab1");
        if !is_released {
            course.grade("clone ./class");
        }
        assert_eq!(course.run("--part lab2a"), "ana 10, bo 10");
    }
}

#[test]
fn a_clone_that_is_missing_or_of_another_repository_needs_a_decision() {
    let course = course_with_repository();
    course.grade("clone ./class --part lab2a");
    std::fs::remove_dir_all(course.path("class/bo")).expect("it was cloned");
    assert_eq!(course.run("--part lab2a"), "ana 10, bo 0?");

    std::fs::rename(course.path("server"), course.path("next")).expect("it exists");
    course.write("class/class.csv", &course.read("class/class.csv").replace("server", "next"));
    course.grade("clone ./class --part lab1");
    assert!(!course.read(TABLE).contains("ana,lab1"));
    assert_eq!(course.run("--part lab2a"), "ana 10, bo 10?");
}

#[test]
fn the_list_of_the_clones_does_not_concern_an_imported_part() {
    let course = course_with_repository();
    course.import("./one --part lab2a");
    course.grade("clone ./class --part lab2b");
    course.write("class/times.csv", "id,assignment,time\nana,Lab 2B,2020-10-16 12:00\n");
    assert_eq!(course.run(""), "ana 12, bo 9");
}

#[test]
fn a_platforms_marks_are_compared_with_todays_deadlines() {
    let course = Course::new(CLASS);
    moodle(&course, "Ana Frost_71", ALL);
    moodle(&course, "Bo Reed_72", ALL);
    course.write(
        "list.csv",
        "Full name,Status,Last modified (submission)\n\
         Ana Frost,Submitted for grading – Extension granted until: 2020-10-06 12:00,2020-10-05 12:00\n\
         Bo Reed,Submitted for grading - 1 hour late,2020-10-09 12:00\n",
    );
    course.edit("class/rubric.toml", "10-01T", "10-08T");
    course.import("./one --part lab2a --part lab2b --times ./list.csv");
    course.edit("class/rubric.toml", "10-08T", "10-01T");
    assert_eq!(course.run(""), "ana 16?, bo 12");
}

#[test]
fn a_late_report_without_the_lab_gives_no_times() {
    let course = Course::new("id\n4101\n4102\n");
    course.write("one/frostana_4101_880001_election.rs", ALL);
    course.write("wrong.csv", "id,time\n4101,2020-10-09 12:00\n");
    course.write(
        "late.csv",
        "Student ID,Assignment Name,Submitted Date\n4102,Quiz,2020-10-09 12:00\n",
    );
    course.import("./one --part lab2a --times ./wrong.csv");
    course.import("./one --part lab2a --times ./late.csv");
    assert_eq!(course.run(""), "4101 10, 4102 0");

    course.write("one/reedbo_LATE_4102_880002_election.rs", ALL);
    assert!(
        course.try_grade("import --class ./class ./one --part lab2a --times ./late.csv").is_err()
    );
}

#[test]
fn uploads_without_times_need_a_decision_only_with_an_extension() {
    let course = Course::new("id\n4101\n");
    course.write("one/frostana_4101_880001_election.rs", "+++++++");
    course.write("two/frostana_4101_880002_election.rs", "+++");
    course.import("./one --part lab2a");
    course.import("./two --part lab2a");
    assert_eq!(course.run(""), "4101 3");

    course.write("class/class.csv", "id,extra days\n4101,2\n");
    assert_eq!(course.run(""), "4101 3?");
    let enter_time = |row: usize, time: &str| {
        let mut rows = Vec::from_iter(course.read(TABLE).lines().map(str::to_owned));
        rows[row] = rows[row].replacen("lab2a,,", &format!("lab2a,{time},"), 1);
        course.write(TABLE, &rows.join("\n"));
    };
    enter_time(2, "2020-10-02 12:00");
    assert_eq!(course.run(""), "4101 3?");
    enter_time(1, "2020-10-01 12:00");
    assert_eq!(course.run(""), "4101 7");
}

#[test]
fn a_team_needs_a_decision_if_the_times_of_two_sources_overlap() {
    // By the download, Ana uploaded at 10:00 and Bo at 11:00.
    for (ana, bo, totals) in [
        ("10:00", "11:00", "ana 10, bo 10"),
        ("09:00", "12:00", "ana 10, bo 10"),
        ("05:00", "06:00", "ana 10?, bo 10?"),
        ("10:00", "09:00", "ana 10?, bo 10?"),
        ("12:00", "11:00", "ana 10?, bo 10?"),
        ("12:00", "09:00", "ana 10?, bo 10?"),
    ] {
        let course = Course::new("id,team\nana,T1\nbo,T1\n");
        course.write("class/Lab_ana_attempt_2020-10-01-10-00-00_election.rs", "++++++++++ ana");
        course.write("class/Lab_bo_attempt_2020-10-01-11-00-00_election.rs", "++++++++++ bo");
        let times = format!("id,time\nana,2020-10-01 {ana}\nbo,2020-10-01 {bo}\n");
        course.write("class/times.csv", &times);
        assert_eq!(course.run("--part lab2a"), totals, "{times}");
    }
}

/// Returns a course in which the team's download has Bo's worse upload at 11:00, and Ana's at 12:00.
fn course_with_team() -> Course {
    let course = Course::new("id,team\nana,T1\nbo,T1\n");
    course.write("one/Lab_ana_attempt_2020-10-01-12-00-00_election.rs", ALL);
    course.write("one/Lab_bo_attempt_2020-10-01-11-00-00_election.rs", "+++");
    course
}

fn import_with_times(course: &Course, ana: &str, bo: &str) {
    course.write("times.csv", &format!("id,time\nana,2020-10-01 {ana}\nbo,2020-10-01 {bo}\n"));
    course.import("./one --part lab2a --times ./times.csv");
}

#[test]
fn an_earlier_list_does_not_cancel_the_downloads_order() {
    let course = course_with_team();
    import_with_times(&course, "09:00", "13:00");
    import_with_times(&course, "09:00", "11:00");
    assert_eq!(course.run(""), "ana 3?, bo 3?");
}

#[test]
fn a_question_about_the_order_names_the_upload_whose_time_is_in_doubt() {
    let course = course_with_team();
    import_with_times(&course, "12:00", "13:00");
    assert_eq!(course.run(""), "ana 3?, bo 3?");
    assert!(course.read("grades/grades.json").contains("11-00-00_election.rs` is in doubt"));
}

#[test]
fn a_list_that_is_too_early_does_not_excuse_a_teammates_late_upload() {
    let course = course_with_team();
    course.edit("class/rubric.toml", "10-01T23:59", "10-01T10:00");
    import_with_times(&course, "09:30", "10:30");
    assert_eq!(course.run(""), "ana 10?, bo 10?");

    // The list and the download agree on the order.
    let course = Course::new("id,team\nana,T1\nbo,T1\n");
    course.edit("class/rubric.toml", "10-01T23:59", "10-01T09:00");
    course.write("one/Lab_ana_attempt_2020-10-01-10-00-00_election.rs", ALL);
    course.write("one/Lab_bo_attempt_2020-10-01-11-00-00_election.rs", "+++");
    import_with_times(&course, "08:30", "09:30");
    assert_eq!(course.run(""), "ana 10?, bo 10?");
}
