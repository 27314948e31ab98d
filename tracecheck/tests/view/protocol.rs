//! The page of a user's own protocol.

use super::page;
use crate::command::Cli;
use crate::script::{Script, s};
use serde_json::json;
use testkit::browser::Browser;
use tracecheck::schema::{Event, GroupId, Node, Stamp};

fn log(script: &mut Script, node: Node, name: &str, cause: Option<Stamp>) {
    let fields = [("server".to_owned(), json!("s3"))].into();
    script.push(node, Event::Logged { name: name.to_owned(), fields, span: None }, None, cause);
}

/// Sends a request, and returns its arrival.
fn call(script: &mut Script, [from, to]: [Node; 2], name: &str, cause: Option<Stamp>) -> Stamp {
    let (method, text, is_reply) = (name.to_owned(), String::new(), false);
    let send = Event::RpcSend { to, method: method.clone(), is_reply, text: text.clone() };
    let sent = script.push(from, send, None, cause).last().at;
    script.push(to, Event::RpcRecv { from, method, is_reply, text }, None, Some(sent)).last().at
}

/// A real run of a Raft group whose leader handles the requests of two clients at the same time.
fn run() -> Script {
    let [c1, c2, s1, s2] = [Node::Client(1), Node::Client(2), s(1).into(), s(2).into()];
    let script = &mut Script::with_leader();
    script
        .emit(Node::Run, Event::GroupFormed { group: GroupId(1), servers: vec![s(1), s(2), s(3)] });
    log(script, Node::Run, "raftlab::rules", None);
    let put = call(script, [c1, s1], "put", None);
    let get = call(script, [c2, s1], "get", None);
    let copy = call(script, [s1, s2], "copy", Some(put));
    log(script, s1, "Read", Some(get));
    log(script, s2, "Tick", None);
    log(script, s2, "Copied", Some(copy));
    call(script, [s2, c2], "notify", None);
    script.emit(s1, Event::Published { fields: [("keys".to_owned(), json!(1))].into() }).crash(3);
    log(script, Node::Run, "raftlab::gone", None);
    script.end().on_real_clocks()
}

pub(crate) fn calls_are_named_and_can_be_filtered() {
    let mut browser = Browser::start();
    let cli = Cli::new();
    browser.open(&page(&cli, &run(), &[]));
    assert!(browser.text("#event").contains(" at 0.0000 s"), "{}", browser.text("#event"));
    browser.press_key("2");
    browser.press_key("End");
    assert!(
        browser.text("#published").contains("keys") && browser.text("#beliefs").contains("leader")
    );
    assert_eq!(browser.text("#shards"), "");

    // Changes a filter, and returns the drawn texts that belong to the protocol.
    let mut texts_after = |change: &str| {
        browser.eval(&format!(
            r#"(() => {{ const texts = [], client = document.querySelector('[name=client]');
                const toggle = (name) => [...document.querySelectorAll('#filters label')]
                    .find((label) => label.textContent === ` ${{name}}`).click();
                {change}; client.onchange({{ target: client }}); sight.top = 0;
                pen.fillText = (text) => texts.push(text); draw();
                return texts.filter((text) => /\(\)|^\w+ server=|rules|LEADER/.test(text))
                    .map((text) => text.replace(' server=s3', '')).join(); }})()"#
        ))
    };
    let all = "put(),get(),copy(),Read,Tick,Copied,notify()";
    assert_eq!(texts_after(""), format!("LEADER t1,{all}"));
    assert_eq!(texts_after("toggle('(Raft)')"), all);
    assert_eq!(texts_after("client.value = 'c2'"), "get(),Read,notify()");
    assert_eq!(texts_after("client.value = 'c1'"), "put(),copy(),Copied");
    assert_eq!(texts_after("toggle('copy')"), "put(),Copied");
    assert_eq!(
        browser.eval("[drawn.length, data.faults.at(-1)[1].text]"),
        json!([1, "gone for good"])
    );
    assert!(!cli.run(&["log", "run.jsonl"]).out.contains("rules"));
}
