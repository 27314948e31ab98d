//! Client operations on a page: either an order that explains their results, or the operations that
//! have no valid order.

use super::page;
use crate::command::Cli;
use crate::script::{Script, done, get, op, put, value};
use serde_json::json;
use testkit::browser::Browser;

/// Two writes of x, followed by a read that returns this value.
fn history(observed: &str) -> Script {
    let mut script = Script::clerk();
    script.begin(2).each([(1, "a"), (2, "b")], |script, (number, written)| {
        script.invoke(op(1, number), &put("x", written)).returns(op(1, number), done())
    });
    script.invoke(op(2, 1), &get("x")).returns(op(2, 1), value(observed)).finish(2).closed()
}

pub(crate) fn operations_without_a_valid_order_are_shown_as_bars() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    browser.open(&page(&cli, &history("a"), &[]));
    assert_eq!(browser.text("#verdict"), "✗ K6 violated");
    let text = browser.text("#contradiction");
    assert!(text.starts_with("These operations on \"x\" have no valid order"), "{text}");
    assert!(
        text.contains("c2/1 get x → \"a\"")
            && text.contains("The closest valid order does not include c2/1"),
        "{text}"
    );
    assert_eq!(browser.eval("document.querySelectorAll('.bar').length"), 3);
}

pub(crate) fn a_valid_order_is_shown_for_the_selected_operation() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    browser.open(&page(&cli, &history("b"), &[]));
    assert_eq!(browser.text("#contradiction"), "");
    browser.eval("choose(data.clients.operations.find((op) => op.name === 'c2/1').from)");
    let text = browser.text("#operations");
    let positions =
        ["put x = \"a\"", "put x = \"b\"", "get x"].map(|call| text.rfind(call).expect(call));
    assert!(positions.is_sorted(), "{text}");
    // Filtering by client shows the client's records and those of the servers that handled its
    // requests.
    browser.click_element("#filter");
    let choose = |name: &str, value: &str| {
        format!(
            "(() => {{ const one = document.querySelector('[name={name}]'); one.value = '{value}';
                one.dispatchEvent(new Event('change')); return rows.map((row) => phrase(row.event)); }})()"
        )
    };
    let visible = browser.eval(&choose("client", "c2"));
    assert_eq!(
        visible,
        json!(["client starts", "invokes c2/1: get x", "returns c2/1: \"b\"", "client stops"])
    );
    browser.eval(&choose("client", ""));
    assert_eq!(
        browser.eval(&choose("key", "x")).as_array().map(Vec::len),
        Some(6),
        "the filter shows other records than those of the key"
    );
}

pub(crate) fn histories_from_other_tools_can_be_shown() {
    let format_line = |process: u8, kind: &str, f: &str, value: &str| {
        format!("{{:process {process}, :type :{kind}, :f :{f}, :key \"x\", :value {value}}}\n")
    };
    let history_with = |observed: &str| {
        let write =
            format_line(1, "invoke", "put", "\"1\"") + &format_line(1, "ok", "put", "\"1\"");
        write + &format_line(2, "invoke", "get", "nil") + &format_line(2, "ok", "get", observed)
    };
    let cli = Cli::new();
    let valid = cli.file("good.edn", history_with("\"1\""));
    let invalid = cli.file("bad.edn", history_with("\"2\""));
    assert!(cli.run(&["view", &valid]).out.contains("good.html: 4 events, every rule held\n"));
    assert!(cli.run(&["view", &invalid]).out.contains("bad.html: 4 events, K6 was violated\n"));
    let broken =
        cli.run(&["view", &cli.file("broken.edn", history_with("\"1") + &history_with("\"1\""))]);
    assert_eq!((broken.code, broken.err.lines().count()), (2, 1), "{}", broken.err);
    assert!(broken.err.contains("line 4"), "{}", broken.err);
    let mut browser = Browser::start();
    browser.open(&invalid.replace(".edn", ".html"));
    assert!(
        browser.text("#contradiction").contains("c2/1 get x → \"2\""),
        "{}",
        browser.text("#contradiction")
    );
    assert!(browser.text("#event").contains("at line 4"), "{}", browser.text("#event"));
}
