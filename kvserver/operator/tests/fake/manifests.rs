//! Checks that the manifests use only fields that exist in a supported Kubernetes version.

use k8s_openapi::api::apps::v1::Deployment;
use k8s_openapi::api::core::v1::ServiceAccount;
use k8s_openapi::api::rbac::v1::{Role, RoleBinding};
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use operator::resource::RaftCluster;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Parses a document into its type, and checks that no field was ignored.
fn check<T: Serialize + DeserializeOwned>(document: &Value) {
    let typed: T = serde_json::from_value(document.clone()).expect("the document matches its kind");
    let known = serde_json::to_value(typed).expect("Kubernetes objects are serializable");
    contains(&known, document, &document["kind"].to_string());
}

fn contains(known: &Value, written: &Value, at: &str) {
    match (known, written) {
        (Value::Object(known), Value::Object(written)) => {
            for (key, value) in written {
                let at = format!("{at}.{key}");
                contains(known.get(key).unwrap_or_else(|| panic!("unknown field {at}")), value, &at);
            }
        }
        (Value::Array(known), Value::Array(written)) => {
            known.iter().zip(written).for_each(|(known, written)| contains(known, written, at));
        }
        // Kubernetes stores some integers as floating-point numbers.
        (Value::Number(known), Value::Number(written)) => {
            assert_eq!(known.as_f64(), written.as_f64(), "{at}")
        }
        _ => assert_eq!(known, written, "{at}"),
    }
}

fn documents(file: &str) -> Vec<Value> {
    let path = format!("{}/deploy/{file}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).expect("the file exists");
    text.split("\n---\n")
        .map(|one| serde_saphyr::from_str(one).expect("the document is valid YAML"))
        .collect()
}

const LESSON: &str = "../../../labs/lesson/kubernetes/lesson.yaml";

#[test]
fn manifests_contain_only_known_fields() {
    for document in ["crd.yaml", "operator.yaml", "cluster.yaml", LESSON].into_iter().flat_map(documents) {
        match document["kind"].as_str().unwrap_or_default() {
            "CustomResourceDefinition" => check::<CustomResourceDefinition>(&document),
            "ServiceAccount" => check::<ServiceAccount>(&document),
            "Role" => check::<Role>(&document),
            "RoleBinding" => check::<RoleBinding>(&document),
            "Deployment" => check::<Deployment>(&document),
            "RaftCluster" | "RaftLesson" => check::<RaftCluster>(&document),
            kind => panic!("no check for kind {kind}"),
        }
    }
}
