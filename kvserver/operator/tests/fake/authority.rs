//! Clusters whose certificate authority exists before the operator starts.

use crate::{Kubernetes, block_on_local};
use k8s_openapi::ByteString;
use kv_cluster::certificates::current_year;
use kv_cluster::tls::Authority;
use serde_json::{Value, json};

fn last_years_authority() -> Value {
    let authority = Authority::generate(current_year() - 1).expect("there are random numbers");
    let key = authority.shareable_key().expect("the CA was generated").0;
    let encode = |text: String| ByteString(text.into_bytes());
    json!({ "ca.pem": encode(authority.certificate_pem()), "ca-key.pem": encode(key) })
}

fn create_secret(kubernetes: &Kubernetes, name: &str, files: &Value) {
    let metadata = json!({ "name": name, "labels": { "raftlab.io/cluster": "kv" } });
    let secret = json!({ "metadata": metadata, "data": files });
    kubernetes.api.lock().create("secrets", secret).expect("the name is free");
}

#[test]
fn the_authority_is_renewed_and_keeps_its_key() {
    for secret in ["kv-authority", "kv-certificates"] {
        block_on_local(async {
            let kubernetes = Kubernetes::with_cluster(&json!({ "image": "none", "replicas": 1 }));
            let files = last_years_authority();
            create_secret(&kubernetes, secret, &files);
            kubernetes.start_operator();
            kubernetes.wait_until("there is a pod", || kubernetes.servers() == ["s1"]).await;

            let file =
                |secret, name: &str| kubernetes.object("secrets", secret)["data"][name].take();
            assert_eq!(file("kv-authority", "ca-key.pem"), files["ca-key.pem"]);
            assert_eq!(file("kv-certificates", "ca-key.pem"), Value::Null);
            assert_ne!(file("kv-certificates", "ca.pem"), files["ca.pem"]);
        });
    }
}

#[test]
fn a_missing_authority_is_reported_and_can_be_restored() {
    block_on_local(async {
        let kubernetes = Kubernetes::with_cluster(&json!({ "image": "none", "replicas": 1 }));
        let files = last_years_authority();
        create_secret(&kubernetes, "kv-certificates", &json!({ "ca.pem": files["ca.pem"] }));
        kubernetes.start_operator();
        kubernetes.wait_for_refusal("CannotBeDone", "kv-authority").await;

        create_secret(&kubernetes, "kv-authority", &files);
        kubernetes.wait_until("there is a pod", || kubernetes.servers() == ["s1"]).await;
    });
}
