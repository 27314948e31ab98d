//! Tests the pages in a real browser.

use crate::support::{member, save_members, temp_dir, write_grades};
use grader::grades::gradebook::Member;
use grader::grades::store::Store;
use serde_json::json;
use testkit::browser::Browser;

pub(crate) fn the_staff_page_sorts_and_reports_fit_a_narrow_window() {
    let folder = temp_dir();
    let store = Store::create(folder.path()).expect("the folder is writable");
    let report = format!("{}\n{}", "event ".repeat(16), "event ".repeat(40));
    for (id, worth, status) in [
        ("a", 9.5, "not-graded"),
        ("b", 9.5, "passed"),
        ("c", 10.0, "passed"),
        ("d", 9.25, "passed"),
        ("e", 1.0, "failed"),
    ] {
        let result = json!({ "test": "lab2a_01", "worth": worth, "status": status, "reason": "Why.", "report": report });
        let terms = json!({ "kit": "k", "sandbox": "full", "seeds": { "first": 0, "count": 1 } });
        let student = json!({ "id": id, "parts": { "lab2a": { "terms": terms, "files": "", "results": [result] } } });
        store
            .save(&serde_json::from_value(student).expect("a student"))
            .expect("the folder is writable");
    }
    save_members(
        &store,
        &[Member { name: "<b>A</b>".to_owned(), section: "S1".to_owned(), ..member("a", "a") }],
    );
    write_grades(&store);

    let [grade, zero] = ["grade", "zero"].map(|words| {
        format!("cargo grade settle a {words} --part lab2a --grades {}", folder.path().display())
    });

    let mut browser = Browser::start();
    let address = |name: &str| folder.path().join(name).display().to_string();
    browser.open(&address("staff.html"));
    assert_eq!(
        browser.eval("[...document.querySelector('tbody tr').cells].map(cell => cell.textContent)"),
        json!(["<b>A</b> a", "S1", "?", "?", "0", "Needs a decision"])
    );
    assert_eq!(
        browser.eval("[...document.querySelectorAll('.question li')].map(li => li.textContent)"),
        json!([
            format!("Run the held tests → the points are known after grading{grade}"),
            format!("Give no points for them → lab2a: 0, total: 0{zero}")
        ])
    );
    // A word in a column of numbers sorts like an empty cell.
    browser.eval("document.querySelector('td.number').textContent = 'excused'");
    for order in ["edbca", "cbdea"] {
        browser.click_element("th.number button");
        let links: Vec<String> =
            order.chars().map(|id| format!("staff-reports/{id}.html")).collect();
        assert_eq!(
            browser.eval("[...document.querySelectorAll('td:first-child a')].map(a => a.getAttribute('href'))"),
            json!(links)
        );
    }

    browser.resize(800, 600);
    browser.open(&address("reports/e.html"));
    let lines = "(range => (range.selectNodeContents(document.querySelector('pre')), \
                 [...range.getClientRects()]))(new Range())";
    assert_eq!(browser.eval(&format!("new Set({lines}.map(line => line.top)).size")), 2);
    assert_eq!(
        browser.eval(&format!(
            "{lines}[0].right < 770 && document.documentElement.scrollWidth <= 800"
        )),
        true
    );

    browser.resize(400, 800);
    for page in ["staff.html", "reports/e.html", "class.html"] {
        browser.open(&address(page));
        assert_eq!(browser.eval("document.documentElement.scrollWidth <= 400"), true, "{page}");
    }
}
