//! Checks the OpenAPI description: every example works, and no route is missing.

use crate::store::{Store, first_lines};
use serde_json::Value;

/// Resolves a reference within the description.
pub(crate) fn resolve<'a>(api: &'a Value, part: &'a Value) -> &'a Value {
    let Some(reference) = part["$ref"].as_str() else { return part };
    api.pointer(reference.trim_start_matches('#'))
        .unwrap_or_else(|| panic!("{reference} does not exist"))
}

/// Panics if a value does not match a schema.
fn check(api: &Value, schema: &Value, value: &Value, location: &str) {
    let schema = resolve(api, schema);
    let actual_type = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let types = schema["type"].as_array().cloned().unwrap_or_else(|| vec![schema["type"].clone()]);
    assert!(
        types.iter().any(|kind| kind == actual_type),
        "{location} is {value}, not one of {types:?}"
    );
    if let Some(allowed) = schema["enum"].as_array() {
        assert!(allowed.contains(value), "unexpected value of {location}: {value}");
    }
    for item in value.as_array().into_iter().flatten() {
        check(api, &schema["items"], item, location);
    }
    let Some(fields) = value.as_object() else { return };
    for name in schema["required"].as_array().into_iter().flatten().filter_map(Value::as_str) {
        assert!(fields.contains_key(name), "{location} has no {name}: {value}");
    }
    for (name, field) in fields {
        match schema["properties"].get(name) {
            Some(schema) => check(api, schema, field, &format!("{location}.{name}")),
            None => {
                let additional_properties = &schema["additionalProperties"];
                let is_open = additional_properties.is_object()
                    || *additional_properties == true
                    || schema.get("properties").is_none();
                assert!(is_open, "{location}.{name} is not described");
            }
        }
    }
}

#[test]
fn openapi_examples_work() {
    let store = Store::open();
    let api = store.get("/openapi.json").json();
    let paths = api["paths"].as_object().expect("paths");
    let mut lease = String::new();
    // Write first, then read and delete.
    for method in ["put", "post", "get", "delete"] {
        for (path, operation) in
            paths.iter().filter_map(|(path, operations)| Some((path, operations.get(method)?)))
        {
            let mut url = path.replace("{lease}", &lease);
            for parameter in operation["parameters"].as_array().into_iter().flatten() {
                let parameter = resolve(&api, parameter);
                let placeholder = format!("{{{}}}", parameter["name"].as_str().expect("a name"));
                url = url.replace(&placeholder, parameter["example"].as_str().unwrap_or_default());
            }
            let content = &operation["requestBody"]["content"]["application/json"];
            if let Some(example) = content.get("example") {
                check(&api, &content["schema"], example, &url);
            }
            let body = content.get("example").map(Value::to_string).unwrap_or_default();
            let responses = &operation["responses"];
            if responses["200"]["content"].get("application/x-ndjson").is_some() {
                let schema = &responses["200"]["content"]["application/x-ndjson"]["schema"];
                for event in first_lines(store.address(), &format!("{url}?revision=1"), 1) {
                    check(&api, schema, &event, &url);
                }
                continue;
            }
            let headers: &[_] =
                if body.is_empty() { &[] } else { &[("content-type", "application/json")] };
            let reply = store.send(&method.to_uppercase(), &url, headers, &body);
            assert!(reply.status < 300, "{method} {url}: {} {}", reply.status, reply.body);
            let description = &responses[reply.status.to_string()];
            assert!(description.is_object(), "{method} {url} returned {}", reply.status);
            if let Some(content) = description["content"].get("application/json") {
                check(&api, &content["schema"], &reply.json(), &format!("{method} {url}"));
            }
            if (path.as_str(), method) == ("/leases", "post") {
                lease = reply.json()["lease"].as_str().expect("a name").to_owned();
            }
        }
    }
}

#[test]
fn every_route_is_described() {
    let api = Store::open().get("/openapi.json").json();
    // Legacy aliases for `/kv` and the `/cluster` routes, plus the overview page.
    let undocumented_paths = ["/kv/", "/admin/status", "/admin/nodes", "/"];
    let mut count = 0;
    for route in include_str!("../../src/lib.rs").split(".route(").skip(1) {
        // rustfmt puts the arguments of a long route on lines of their own.
        let route = route.trim_start().strip_prefix('"').expect("a path");
        let (path, handlers) = route.split_once("\",").expect("a path and its handlers");
        let path = path.replace("{*", "{");
        let handlers = handlers.trim_start().lines().next().unwrap_or_default();
        for method in ["get", "put", "post", "delete"]
            .into_iter()
            .filter(|method| handlers.contains(&format!("{method}(")))
        {
            let is_described = api["paths"][&path].get(method).is_some();
            assert!(
                is_described || undocumented_paths.contains(&&*path),
                "{method} {path} is not described"
            );
            count += usize::from(is_described);
        }
    }
    assert!(count > 20, "found only {count} routes");
}
