//! Tests that the client's end behaves the same over the simulated network as over TCP.

use super::echo::*;
use labrpc::{End, Handler, LocalBoxFuture, Packet, Wire, context};
use std::rc::Rc;
use tarpc::client::RpcError;

/// A network that passes each call directly to the handler.
struct DirectWire(Rc<dyn Handler>);

impl Wire for DirectWire {
    fn call(
        &self,
        request: Packet<Vec<u8>>,
    ) -> LocalBoxFuture<'static, Result<Packet<Vec<u8>>, RpcError>> {
        let handler = self.0.clone();
        Box::pin(async move { Ok(handler.handle(request).await?) })
    }
}

#[test]
fn stamps_are_carried_in_both_directions() {
    run_local(async {
        let server = EchoServer::default();
        let tcp = server.start(any_port()).await;
        let wire = Rc::new(DirectWire(Rc::new(server.handler())));
        let over_wire = End::over_wire(CLIENT, Rc::new(|| Some(client_stamp())), wire);
        for end in [over_wire, end(tcp.local_addr(), long_timeouts())] {
            let text = client(end.clone())
                .echo(context(), "hello".to_owned())
                .await
                .expect("the server answers");
            assert_eq!(text, "hello");
            let incoming = server.incoming.take().expect("the handler runs inside a call");
            assert_eq!((incoming.from, incoming.stamp), (CLIENT, Some(client_stamp())));

            let request = EchoRequest::Echo { text: String::new() };
            let (reply, _) = end
                .call_stamped(Some(stamp(CLIENT, 1)), request)
                .await
                .expect("the server answers");
            assert_eq!(reply, Some(server_stamp()));
            assert_eq!(
                server.incoming.take().and_then(|incoming| incoming.stamp),
                Some(stamp(CLIENT, 1))
            );

            let request = EchoRequest::ReplyWith { stamp: stamp(SERVER, 2) };
            let (reply, _) = end.call_stamped(None, request).await.expect("the server answers");
            assert_eq!(reply, Some(stamp(SERVER, 2)));

            match client(end).refuse(context()).await {
                Err(RpcError::Server(error)) => assert_eq!(error.detail, "not you"),
                other => panic!("{other:?}"),
            }
        }
    });
}
