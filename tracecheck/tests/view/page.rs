//! The contents and controls of a page.

use super::{page, passing_trace, violating_trace};
use crate::command::Cli;
use crate::script::{Script, done, op, put, s};
use testkit::browser::Browser;
use tracecheck::rules;

const EVENT: &str = "#event h2";

pub(crate) fn pages_open_at_the_violation_and_can_be_navigated() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    browser.open(&page(&cli, &violating_trace("E3"), &[]));
    assert_eq!(browser.text("#verdict"), "✗ E3 violated");
    assert_eq!(browser.text("#sentence"), "s2 voted twice in term 4: first for s1, then for s3.");
    assert_eq!(browser.text(EVENT), "s2 votes for s3 t4");
    browser.press_key("p");
    assert_eq!(browser.text(EVENT), "s2 votes for s1 t4");
    browser.press_key("n");
    assert_eq!(browser.text(EVENT), "s2 votes for s3 t4");
    assert_eq!(browser.text("#modes [aria-pressed=true]"), "Story");
    browser.press_key("2");
    assert_eq!(browser.text("#modes [aria-pressed=true]"), "Events");
    browser.press_key("Home");
    assert_eq!(browser.text(EVENT), "s1 starts");
    browser.press_key("ArrowDown");
    assert_eq!(browser.text(EVENT), "s2 starts");
    let table = browser.text("#beliefs");
    assert!(
        table.contains("not started"),
        "the table does not show the state at the cursor: {table}"
    );
    // Clicks the position of an event, wherever it is drawn.
    let point = browser.eval(
        "(() => { const i = rows[6].event, box = diagram.getBoundingClientRect();
            return [box.x + lanesInSight().get(lane[i]).x, box.y + toY(at[i]), `${nodes[node[i]]} ${phrase(i)}`]; })()",
    );
    browser.click(point[0].as_f64().expect("a number"), point[1].as_f64().expect("a number"));
    assert_eq!(browser.text(EVENT), point[2].as_str().expect("a text"));
    browser.press_key("?");
    assert!(browser.text("dialog").contains("event that shows the violation"));
    browser.click_element("dialog button");
    browser.press_key("l");
    assert!(
        browser
            .text("#events [aria-current=true]")
            .contains(point[2].as_str().expect("a text")[3..].trim())
    );
}

pub(crate) fn filters_and_search_work() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    browser.open(&page(&cli, &passing_trace(), &[]));
    assert_eq!(browser.text("#verdict"), "✓ passed");
    let s1_rows = "rows.filter((row) => lanes[lane[row.event]] === 's1').length";
    assert_ne!(browser.eval(s1_rows), 0);
    browser.click_element("#filter");
    browser.click_element("#filters input");
    assert_eq!(browser.eval(s1_rows), 0);
    assert!(browser.text("#note").contains("hidden by the filter"), "{}", browser.text("#note"));
    assert_eq!(browser.text("#filter"), "Filter (on)");
    browser.click_element("#filters > button");
    assert_ne!(browser.eval(s1_rows), 0);
    browser.press_key("/");
    for c in "leader".chars() {
        browser.press_key(&c.to_string());
    }
    browser.press_key("Enter");
    assert_eq!(browser.text("#found"), "1 of 1");
    assert_eq!(browser.text(EVENT), "s1 LEADER t1");
}

pub(crate) fn every_example_opens_at_its_violation() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    let examples = testkit::workspace_root().join("tracecheck/judge/src/rules/examples");
    for rule in rules() {
        let trace = examples.join(format!("{}.jsonl", rule.id));
        let page_path = cli.file("page.html", "");
        let output = cli.run(&["view", trace.to_str().expect("text"), "--output", &page_path]);
        assert_eq!(output.code, 0, "{}", output.err);
        browser.open(&page_path);
        assert_eq!(browser.text("#verdict"), format!("✗ {} violated", rule.id));
        let last = browser.eval(
            "sight.cursor === witnesses(broken).at(-1) && rows[rowOf(sight.cursor)].event === \
             sight.cursor",
        );
        assert_eq!(last, true, "{}: the page does not open at the last witness", rule.id);
    }
}

pub(crate) fn trace_contents_never_become_markup_or_code() {
    let mut browser = Browser::start();
    let injection = "</script><script>document.title='evil'</script><img src=x \
                     onerror=alert(1)><!--<script>@DATA@\u{2028}";
    let mut script = Script::clerk();
    script.header.run.name = format!("</title>{injection}");
    script.header.kit = injection.to_owned();
    let call = put(injection, "\"'`${alert(1)}");
    script.arrives(op(1, 1), &call, 1);
    script.answers(op(1, 1), &call, 1, done());
    script.emit(s(1), tracecheck::schema::Event::Unavailable { server_id: s(2) });
    let cli = Cli::new();
    browser.open(&page(&cli, &script.closed(), &[]));
    assert_eq!(
        browser.eval("[document.scripts.length, document.images.length]"),
        serde_json::json!([2, 0])
    );
    assert!(browser.text("#run").contains(injection.trim_end()), "{}", browser.text("#run"));
    // Every panel shows every event exactly once.
    browser.click_element("#filter");
    browser.press_key("l");
    for _ in 0..12 {
        browser.press_key("ArrowDown");
    }
    assert!(
        browser.text("#filters option:last-child").contains("onerror"),
        "the key is not in the filter"
    );
    assert_ne!(browser.eval("document.title"), "evil");
}

pub(crate) fn pages_support_themes_and_window_sizes() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    let file = page(&cli, &violating_trace("L3"), &[]);
    let background_color = "getComputedStyle(document.body).backgroundColor";
    let mut seen = Vec::new();
    for scheme in ["light", "dark"] {
        browser.set_color_scheme(scheme);
        browser.open(&file);
        assert_eq!(browser.eval("document.documentElement.dataset.theme"), scheme);
        seen.push(browser.eval(background_color));
    }
    assert_ne!(seen[0], seen[1]);
    browser.press_key("t");
    assert_eq!(browser.eval(background_color), seen[0]);
    for width in [1440, 800, 380] {
        browser.resize(width, 800);
        browser.open(&file);
        assert_eq!(
            browser.eval("document.documentElement.scrollWidth"),
            width,
            "the page is wider than the window"
        );
    }
}

pub(crate) fn omitted_events_are_reported() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    browser.open(&page(&cli, &violating_trace("E3"), &["--limit", "8"]));
    assert!(
        browser.text("#note").contains("earlier events not on this page"),
        "{}",
        browser.text("#note")
    );
    assert_eq!(browser.text("#sentence"), "s2 voted twice in term 4: first for s1, then for s3.");
    let text = passing_trace().text();
    let cut = cli.file("cut.jsonl", &text[..text.len() - 20]);
    cli.run(&["view", &cut]);
    browser.open(&cut.replace(".jsonl", ".html"));
    assert!(browser.text("#overview").contains("cut off"), "{}", browser.text("#overview"));
    browser.press_key("2");
    assert!(browser.text("#note").contains("cut off"), "{}", browser.text("#note"));
}

/// Returns the text of a server's row in the state table, and how many entries of its log are
/// shown, committed and applied.
fn server_row(browser: &mut Browser, server: &str) -> (String, [u64; 3]) {
    let result = browser.eval(&format!(
        "(() => {{ const row = [...document.querySelectorAll('#beliefs tbody tr')]
                .find((one) => one.firstChild.textContent === '{server}');
            const words = [...row.children].slice(1, 5).map((cell) => cell.textContent).join(' ');
            const entries = [...row.querySelectorAll('.entry')], titles = entries.map((entry) => entry.title);
            const having = (word) => titles.filter((title) => title.includes(word)).length;
            return [words, entries.length, having('committed'), having('applied')]; }})()"
    ));
    let count_at = |index: usize| result[index].as_u64().expect("a number");
    (result[0].as_str().expect("words").to_owned(), [count_at(1), count_at(2), count_at(3)])
}

pub(crate) fn the_table_shows_the_state_at_the_cursor() {
    let mut browser = Browser::start();
    let mut script = Script::committed(&[(1, 1, 0), (2, 1, 7)]);
    script.apply(1, 2, 7);
    let crash_index = script.records.len();
    script.crash(2);
    let cli = Cli::new();
    browser.open(&page(&cli, &script.end(), &[]));
    assert_eq!(server_row(&mut browser, "s2"), ("not started – –".to_owned(), [0; 3]));
    for (event, applied) in [(crash_index - 2, 0), (crash_index - 1, 2)] {
        browser.eval(&format!("choose({event})"));
        assert_eq!(server_row(&mut browser, "s1"), ("leader t1 s1 2".to_owned(), [2, 2, applied]));
    }
    assert!(server_row(&mut browser, "s2").0.starts_with("follower t1 s1"));
    browser.press_key("ArrowDown");
    assert_eq!(browser.text(EVENT), "net ✗ crash");
    assert!(server_row(&mut browser, "s2").0.starts_with("down t1 s1"));
}

pub(crate) fn lost_messages_end_in_a_cross() {
    let mut browser = Browser::start();
    let mut script = Script::started(3);
    script.campaign(1, 1);
    let kind = tracecheck::schema::Kind::VoteRequest;
    let from = s(1);
    let to = s(2);
    script.send(1, kind, 2, 1);
    script.send(1, kind, 3, 1);
    let reason = "chance".to_owned();
    let lost = tracecheck::schema::Event::Lost { kind: Some(kind), from, to, why: reason };
    script.push(tracecheck::schema::Node::Net, lost, None, None);
    let cli = Cli::new();
    browser.open(&page(&cli, &script.end(), &[]));
    browser.press_key("2");
    assert_eq!(browser.eval("[messages.length, crosses.length]"), serde_json::json!([2, 2]));
    assert_eq!(
        browser.eval("data.gone.filter(([, lost]) => lost !== null).length"),
        1,
        "the page has the wrong number of recorded losses"
    );
}

pub(crate) fn a_killed_leader_is_shown_as_down_until_it_restarts() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    browser.open(&page(&cli, &Script::with_killed_leader(true).on_real_clocks(), &[]));
    let mut roles_at = |event: &str| {
        browser.eval(&format!(
            "choose(records.action.findLastIndex((_, i) => action(i) === '{event}'))"
        ));
        ["1", "2"].map(|row| browser.text(&format!("#beliefs tbody tr:nth-child({row}) td")))
    };
    assert_eq!(roles_at("CoordElected"), ["down", "leader"]);
    assert_eq!(roles_at("ServerStart"), ["follower", "leader"]);
}

pub(crate) fn tracing_logs_have_named_lanes_and_arrows() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    let log = r#"{"TracerIdentity":"<b>","Tag":"Ask","VectorClock":{"<b>":1}}
{"TracerIdentity":"server2","Tag":"Answer","VectorClock":{"<b>":1,"server2":1}}
"#;
    let path = cli.file("trace.log", log);
    assert_eq!(cli.run(&["view", &path]).code, 0);
    browser.open(&path.replace("trace.log", "trace.html"));
    let titles = browser.eval("lanes.map((_, of) => laneTitle(of, lanesInSight()))");
    assert_eq!(titles, serde_json::json!(["c1: <b>", "s2: server2"]));
    let arrows = browser.eval("messages.map(({ sent, end }) => [phrase(sent), moment(end)])");
    assert_eq!(arrows, serde_json::json!([["Ask", "at line 2"]]));
}
