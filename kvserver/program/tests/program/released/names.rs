//! The names under which external programs import our crates. Renamed items keep their original
//! name as an alias.

#![allow(deprecated, reason = "these names are what is tested")]

use kv_cluster::greeting::{Card, Greeter, Hello, Purpose};
use kv_http::{Doors, Entry};
use kvclient::protocol::Server;
use kvclient::remote::Recorded;
use labrpc::Served;
use labrpc::tcp::Gate;
use std::any::type_name;
use std::rc::Rc;

#[test]
fn original_names_still_compile() {
    let card = Card { disk: 1, start: 1, drawn: 1, members: vec![Server(1)] };
    let from = Server(1).into();
    let to = Some(Server(2));
    let hello = Hello { cluster: None, from, to, purpose: Purpose::Kv, card: Some(card) };
    let _: Rc<dyn Gate> = Rc::new(Greeter::new(hello, None));
    let _: fn(_, kv_http::Node, _) -> _ = Doors::open;
    let _ = (Entry::default(), type_name::<Recorded<()>>(), type_name::<Served<()>>());
}
