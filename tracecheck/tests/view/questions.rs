//! The questions that a page answers, and the ways to find events.

use super::{page, passing_trace, violating_trace};
use crate::command::Cli;
use crate::runs::{before_and_after, lose, lost_reply, no_leader, overwritten_put};
use crate::script::{Script, done, get, op, put, value};
use serde_json::json;
use testkit::browser::Browser;
use tracecheck::schema::Kind;

const EVENT: &str = "#event h2";
const MODE: &str = "#modes [aria-pressed=true]";

fn open(script: &Script) -> (Browser, Cli) {
    let (mut browser, cli) = (Browser::start(), Cli::new());
    browser.open(&page(&cli, script, &[]));
    (browser, cli)
}

#[track_caller]
fn assert_shows(browser: &mut Browser, selector: &str, part: &str) {
    let text = browser.text(selector);
    assert!(text.contains(part), "{selector} lacks `{part}`:\n{text}");
}

/// Clicks the line of an answer that contains this text.
fn click_line(browser: &mut Browser, within: &str, text: &str) {
    browser.eval(&format!(
        "(() => {{ document.querySelector('.target')?.classList.remove('target');
            const line = [...document.querySelectorAll('{within} .lines button')].find((one) => one.innerText.includes({}));
            line.classList.add('target'); line.scrollIntoView({{ block: 'center' }}); }})()",
        json!(text)
    ));
    browser.click_element(".target");
}

fn search(browser: &mut Browser, text: &str) {
    browser.eval("byId('words').focus(); byId('words').select()");
    for character in text.chars() {
        browser.press_key(&character.to_string());
    }
}

/// Returns the node and the phrase of each row.
fn rows(browser: &mut Browser) -> Vec<String> {
    let rows = browser.eval("rows.map(({ event }) => `${nodes[node[event]]} ${phrase(event)}`)");
    serde_json::from_value(rows).expect("a list of texts")
}

pub(crate) fn the_summary_comes_first_and_leads_to_events() {
    let (mut browser, _cli) = open(&overwritten_put());
    assert_eq!(browser.text(MODE), "Summary");
    assert_eq!(browser.eval("barRows.map((row) => row.name)"), json!(["leader", "leader", "c4"]));
    click_line(&mut browser, "#overview", "s2 leads term 2");
    assert_eq!([browser.text(MODE), browser.text(EVENT)], ["Events", "s2 LEADER t2"]);

    // The time axis works with the keyboard alone.
    browser.press_key("s");
    for key in ["Tab", "Tab", "Tab", "Tab", "ArrowDown", "ArrowDown", "ArrowDown"] {
        browser.press_key(key);
    }
    assert_shows(&mut browser, "#caption", "c4/1 put a = \"0\" → no result");
    assert_eq!(browser.eval("styleOf(period.bar)[1]"), false, "it is filled like a leader's bar");
    assert_eq!(browser.eval("formatInterval(0, 312190000)"), "312.1 ms");
    browser.press_key("Enter");
    assert_shows(&mut browser, EVENT, "c4 invokes c4/1");
}

pub(crate) fn a_page_says_why_a_server_did_not_become_the_leader() {
    let (mut browser, _cli) = open(&no_leader().stopped());
    browser.eval("setMode('summary')");
    assert_shows(&mut browser, "#overview", "No leader was ever elected.");
    browser.click_element("#candidates [value=s2]");
    assert_shows(&mut browser, "#answer", "3 elections for terms 2–4");
    click_line(&mut browser, "#answer", "s1: refused");
    assert_eq!(browser.text(EVENT), "s1 refuses to vote for s2 t2: log is behind");

    // A message has no row until an answer leads to it.
    click_line(&mut browser, "#answer", "s3: the request was lost");
    assert!(rows(&mut browser).contains(&"s2 → s3 VoteRequest t2".to_owned()));

    // A run can fail without violating a rule.
    browser.eval(
        "showViolation({ rule: 'run', sentence: 'No leader.', witnesses: [[0, 's1#1', 'starts']] })",
    );
    assert_eq!(browser.text("#story h2"), "Events that show the failure");
}

pub(crate) fn a_page_says_what_happened_to_a_put() {
    let (mut browser, cli) = open(&overwritten_put());
    click_line(&mut browser, "#overview", "c4/1 put");
    assert_shows(&mut browser, "#answer", "overwritten on s1, and never committed");
    click_line(&mut browser, "#answer", "s1 loses entry 2");
    assert_eq!(browser.text(EVENT), "s1 overwrites 2 (t1) with 2 (t2)");
    browser.click_element("#isolate");
    assert_eq!(rows(&mut browser).last().map(String::as_str), Some("s1 appends 2 (t1)"));

    browser.open(&page(&cli, &lost_reply(), &[]));
    search(&mut browser, "c1/1");
    browser.press_key("Enter");
    assert_shows(&mut browser, "#answer", "s1 replies to s2: ok; the reply was lost");
}

pub(crate) fn a_page_shows_where_two_runs_differ() {
    let (mut browser, cli) = (Browser::start(), Cli::new());
    let [before, after] = before_and_after();
    browser.open(&page(&cli, &after, &["--compare", &cli.file("before.jsonl", before.text())]));
    assert_shows(&mut browser, "#comparison", "The runs differ after 7 events");
    assert_shows(&mut browser, ".columns section:first-child", "s2 votes for s1");
    assert_eq!(
        browser.eval("document.querySelectorAll('.columns section:first-child button').length"),
        0
    );
    click_line(&mut browser, ".columns", "s3 votes for s1");
    assert_eq!(browser.text(EVENT), "s3 votes for s1 t1");
}

pub(crate) fn search_takes_words_ids_and_times() {
    let mut script = Script::started(11);
    script.campaign(1, 1).campaign(11, 12).restart(1, Script::started(1).state(1));
    let (mut browser, _cli) = open(&script.end());
    browser.click_element("#matching");
    for (text, found) in [
        ("candidate s1", "s1 candidate t1"),
        ("t12 votes for", "s11 votes for s11 t12"),
        ("(s11#3),", "s11 candidate t12"),
        ("s1.2#1", "s1 starts"),
        ("at 0.013 s", "s1 candidate t1"),
        ("0.0170", "s11 candidate t12"),
    ] {
        search(&mut browser, text);
        assert_eq!(rows(&mut browser), [found], "{text}");
    }
}

pub(crate) fn a_link_restores_the_selection_and_the_filters() {
    let (mut browser, cli) = open(&passing_trace());
    assert_eq!(browser.eval("location.hash"), "");
    browser.click_element("#only [value=etrace]");
    browser.click_element("#only [value=s1]");
    assert_shows(&mut browser, "#only [value=etrace]", "elections");
    let shown = rows(&mut browser);
    assert!(shown.iter().all(|row| row.starts_with("s1 ") && row.ends_with(" t1")), "{shown:?}");
    for key in ["Home", "m", "ArrowDown", "ArrowDown"] {
        browser.press_key(key);
    }
    assert_shows(&mut browser, "#interval", "2.0 ms between s1#");

    let seen = [browser.text(EVENT), browser.text("#interval")];
    let fragment = browser.eval("location.hash");
    let html = std::fs::read(page(&cli, &passing_trace(), &[])).expect("the page was written");
    browser.open(&(cli.file("copy.html", &html) + fragment.as_str().expect("a text")));
    assert_eq!([browser.text(EVENT), browser.text("#interval")], seen);
    assert_eq!(rows(&mut browser), shown);

    browser.open(&(cli.file("hidden.html", &html) + "#event=s1%231&hide=s1"));
    assert_eq!([browser.text(EVENT), browser.text("#filter")], ["s1 starts", "Filter (on)"]);

    let damaged = "#event=s9%23x&ask=__proto__&violation=7&view=%3Cb%3E&term=x&hide=%25";
    browser.open(&(cli.file("other.html", &html) + damaged));
    assert_eq!(browser.text("#answer"), "");
}

pub(crate) fn crosses_and_labels_stay_clear_of_other_lanes() {
    for (servers, width) in [(3, 1440), (7, 1440), (5, 400)] {
        let mut script = Script::started(servers);
        script.campaign(1, 1).send(1, Kind::VoteRequest, 3, 1);
        lose(&mut script, Some(Kind::VoteRequest), 1, 3);
        let (mut browser, cli) = (Browser::start(), Cli::new());
        browser.resize(width, 900);
        browser.open(&page(&cli, &script.grant(1, 2, 1).end(), &[]));
        browser.press_key("2");

        let nearest = browser.eval(
            "[...lanesInSight()].map(([of, { x }]) => [Math.abs(x - crosses[0][0]), lanes[of]])
                .sort((a, b) => a[0] - b[0])[0][1]",
        );
        assert_eq!(nearest, "s3", "{servers} servers");
        let is_clear = browser.eval(
            "(() => { const lefts = []; pen.fillText = (text, x) => /^s\\d: [a-z ]+ (s1 )?t1$/.test(text) && lefts.push(x); draw();
                return lefts.length === 4 && lefts.every((x) => x > lanesInSight().get(lanes.length - 1).x); })()",
        );
        assert_eq!(is_clear, servers > 3, "{servers} servers");
    }
}

pub(crate) fn many_clients_get_a_row_each_with_the_counterexample_first() {
    let line = |process: u32, kind: &str, f: &str, value: u32| {
        format!("{{:process {process}, :type :{kind}, :f :{f}, :key \"x\", :value \"{value}\"}}\n")
    };
    let mut history = String::new();
    for process in 1..50 {
        history +=
            &(line(process, "invoke", "put", process) + &line(process, "ok", "put", process));
    }
    history += &(line(50, "invoke", "get", 0) + &line(50, "ok", "get", 48));
    let (mut browser, cli) = (Browser::start(), Cli::new());
    let path = cli.file("history.edn", history);
    assert_eq!(cli.run(&["view", &path]).code, 0);
    browser.open(&path.replace(".edn", ".html"));

    assert_eq!(browser.text(MODE), "Summary");
    let names = browser.eval("[barRows.length, ...barRows.slice(0, 4).map((row) => row.name)]");
    assert_eq!(names, json!([50, "c48", "c49", "c50", "c1"]));
    let is_marked = "barRows.slice(2, 4).map((row) => styleOf(row.bars[0])[0] === colours.bad)";
    assert_eq!(browser.eval(is_marked), json!([true, false]));
}

pub(crate) fn the_bars_of_a_long_run_have_complete_labels() {
    // There is a new leader every second.
    let mut script = Script::started(3);
    for term in 1..=30 {
        let leader = if term % 2 == 0 { 1 } else { 2 };
        script.later(term, |script| {
            script.election(leader, 3, term);
        });
    }
    let (mut browser, _cli) = open(&script.end());
    let mut labels = |zoom: u32| -> Vec<String> {
        let labels = browser.eval(&format!(
            "(() => {{ const texts = []; showSummary(true); zoomTimeline({zoom}, runStart);
                brush.fillText = (text) => texts.push(text); drawTimeline(); return texts; }})()"
        ));
        serde_json::from_value(labels).expect("a list of texts")
    };

    let whole_run = labels(1);
    assert!(whole_run.iter().all(|label| !label.contains('…')), "{whole_run:?}");
    let leader_count = whole_run.iter().filter(|label| label.starts_with('s')).count();
    assert!(leader_count >= 29, "{whole_run:?}");
    assert!(labels(8).contains(&"s2 leads term 1".to_owned()));
}

pub(crate) fn the_side_panel_has_no_json_digests_or_backticks() {
    let (mut browser, cli) = open(&overwritten_put());
    let all_panels =
        "Array.from({ length: count }, (_, i) => (choose(i), byId('details').innerText)).join()";
    for script in [overwritten_put(), lost_reply(), violating_trace("K6"), violating_trace("K4")] {
        browser.open(&page(&cli, &script, &[]));
        let found =
            browser.eval(&format!("({all_panels}).match(/.*(\\d{{12}}|[{{`]|\\[\\[).*/)?.[0]"));
        assert_eq!(found, json!(null));
    }

    // A user's own backticks stay.
    let mut script = Script::clerk();
    script.invoke(op(1, 1), &put("x", "`a`")).returns(op(1, 1), done());
    script.invoke(op(1, 2), &get("x")).returns(op(1, 2), value("`b`"));
    browser.open(&page(&cli, &script.closed(), &[]));
    assert_shows(&mut browser, "#sentence", "\"`b`\"");
}
