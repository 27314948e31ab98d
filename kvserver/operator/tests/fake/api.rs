//! A fake Kubernetes API server. It stores objects and compares versions, but does not interpret
//! the objects.

use http::{Method, Request, Response, StatusCode};
use k8s_openapi::jiff::Timestamp;
use kube::client::Body;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::Instant;
use tower_service::Service;

/// The objects, by kind and name. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct FakeApi(Arc<Mutex<Store>>);

#[derive(Default)]
pub(crate) struct Store {
    objects: BTreeMap<(String, String), Value>,
    version: u64,
    /// Every status of a cluster, as `kubectl get --watch` would show it.
    pub(crate) status_history: Vec<Value>,
    /// The objects that cannot be created, by kind and name, with the status code and the message.
    pub(crate) refusals: BTreeMap<(&'static str, &'static str), (StatusCode, &'static str)>,
    /// If set, the first request with each method and path gets no response, and is noted here.
    pub(crate) unanswered: Option<BTreeSet<String>>,
    /// Whether pods and services have IPv6 addresses instead of IPv4 addresses.
    pub(crate) is_ipv6: bool,
    /// If set, requests of this method get 429, with this header `Retry-After`.
    pub(crate) throttled: Option<(Method, &'static str)>,
    /// When requests got 429.
    pub(crate) throttled_at: Vec<Instant>,
}

type ApiResult = Result<Value, (StatusCode, &'static str)>;

const NOT_FOUND: ApiResult = Err((StatusCode::NOT_FOUND, "NotFound"));
const CONFLICT: ApiResult = Err((StatusCode::CONFLICT, "Conflict"));

impl Store {
    pub(crate) fn get(&self, kind: &str, name: &str) -> Option<&Value> {
        self.objects.get(&(kind.to_owned(), name.to_owned()))
    }

    pub(crate) fn list(&self, kind: &str) -> Vec<Value> {
        self.objects
            .iter()
            .filter(|((object_kind, _), _)| object_kind == kind)
            .map(|(_, object)| object.clone())
            .collect()
    }

    /// Replaces an object with a new version.
    pub(crate) fn put(&mut self, kind: &str, mut object: Value) -> Value {
        self.version += 1;
        object["metadata"]["resourceVersion"] = self.version.to_string().into();
        let name = object["metadata"]["name"].as_str().expect("objects have names").to_owned();
        self.objects.insert((kind.to_owned(), name), object.clone());
        object
    }

    pub(crate) fn remove(&mut self, kind: &str, name: &str) {
        self.objects.remove(&(kind.to_owned(), name.to_owned()));
    }

    /// Creates an object as `kubectl` does.
    pub(crate) fn create(&mut self, kind: &str, mut object: Value) -> ApiResult {
        let name = object["metadata"]["name"].as_str().unwrap_or_default().to_owned();
        if self.get(kind, &name).is_some() {
            return Err((StatusCode::CONFLICT, "AlreadyExists"));
        }
        object["metadata"]["uid"] = format!("{name}-{}", self.version).into();
        object["metadata"]["generation"] = 1.into();
        object["metadata"]["namespace"] = "default".into();
        if kind == "services" {
            object["spec"]["ipFamilies"] = json!([if self.is_ipv6 { "IPv6" } else { "IPv4" }]);
        }
        Ok(self.put(kind, object))
    }

    /// Deletes an object. A volume is kept until its pod is gone, and a pod until its program has
    /// exited.
    pub(crate) fn delete(&mut self, kind: &str, name: &str) -> ApiResult {
        let Some(mut object) = self.get(kind, name).cloned() else { return NOT_FOUND };
        if ["pods", "persistentvolumeclaims"].contains(&kind) {
            object["metadata"]["deletionTimestamp"] = Timestamp::now().to_string().into();
            return Ok(self.put(kind, object));
        }
        self.remove(kind, name);
        Ok(object)
    }

    fn handle(&mut self, method: &Method, path: &str, query: &str, body: &Value) -> ApiResult {
        // /api/v1/namespaces/N/KIND/NAME/status, or /apis/GROUP/V/…
        let mut parts = path.split('/').skip_while(|part| *part != "namespaces").skip(2);
        let kind = parts.next().unwrap_or_default();
        let name = parts.next();
        let subresource = parts.next();
        let Some(name) = name else {
            return if method == Method::POST {
                let name = body["metadata"]["name"].as_str().unwrap_or_default();
                match self.refusals.iter().find(|(object, _)| **object == (kind, name)) {
                    Some((_, refusal)) => Err(*refusal),
                    None if query.contains("dryRun") => Ok(body.clone()),
                    None => self.create(kind, body.clone()),
                }
            } else {
                let selected =
                    self.list(kind).into_iter().filter(|object| is_selected(object, query));
                Ok(json!({ "metadata": {}, "items": selected.collect::<Vec<_>>() }))
            };
        };
        let Some(mut object) = self.get(kind, name).cloned() else { return NOT_FOUND };
        let differs = |expected: &Value, key: &str| {
            expected[key].is_string() && expected[key] != object["metadata"][key]
        };
        match (method, subresource) {
            (&Method::GET, _) => Ok(object),
            (&Method::PUT, _) if differs(&body["metadata"], "resourceVersion") => CONFLICT,
            (&Method::PUT, _) => Ok(self.put(kind, body.clone())),
            (&Method::PATCH, Some("status")) => {
                object["status"] = body["status"].clone();
                self.status_history.push(object["status"].clone());
                Ok(self.put(kind, object))
            }
            (&Method::PATCH, None) if differs(&body["metadata"], "uid") => CONFLICT,
            (&Method::PATCH, None) => {
                for (key, value) in body["metadata"].as_object().into_iter().flatten() {
                    object["metadata"][key] = value.clone();
                }
                Ok(self.put(kind, object))
            }
            (&Method::DELETE, _) => {
                let preconditions = &body["preconditions"];
                if differs(preconditions, "uid") || differs(preconditions, "resourceVersion") {
                    return CONFLICT;
                }
                self.delete(kind, name)
            }
            _ => Err((StatusCode::METHOD_NOT_ALLOWED, "MethodNotAllowed")),
        }
    }
}

/// Rejects a request as Kubernetes' flow control does, with text instead of JSON.
fn throttle(store: &mut Store, method: &Method) -> Option<Response<Body>> {
    let (_, seconds) = store.throttled.clone().filter(|(throttled, _)| throttled == method)?;
    store.throttled_at.push(Instant::now());
    let response = Response::builder().status(429).header("retry-after", seconds);
    response.body(b"Too many requests, please try again later.\n".to_vec().into()).ok()
}

/// Returns whether an object matches a request's selector.
fn is_selected(object: &Value, query: &str) -> bool {
    let query = percent_encoding::percent_decode_str(query).decode_utf8_lossy().into_owned();
    if let Some((_, uid)) = query.split_once("fieldSelector=involvedObject.uid=") {
        return object["involvedObject"]["uid"] == uid;
    }
    let Some(label) =
        query.split('&').find_map(|parameter| parameter.strip_prefix("labelSelector="))
    else {
        return true;
    };
    label.split_once('=').is_none_or(|(key, value)| object["metadata"]["labels"][key] == *value)
}

impl FakeApi {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Store> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Service<Request<Body>> for FakeApi {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let api = self.clone();
        Box::pin(async move {
            let (head, body) = request.into_parts();
            if let Some(response) = throttle(&mut api.lock(), &head.method) {
                return Ok(response);
            }
            let body = body.collect_bytes().await.expect("the request body is in memory");
            let body = serde_json::from_slice(&body).unwrap_or_default();
            let query = head.uri.query().unwrap_or_default();
            let (code, response) = match api.lock().handle(
                &head.method,
                head.uri.path(),
                query,
                &body,
            ) {
                Ok(response) => (StatusCode::OK, response),
                Err((code, reason)) => (
                    code,
                    json!({ "status": "Failure", "code": code.as_u16(), "reason": reason, "message": reason }),
                ),
            };
            let call = format!("{} {}", head.method, head.uri.path());
            if api.lock().unanswered.as_mut().is_some_and(|calls| calls.insert(call)) {
                std::future::pending::<()>().await;
            }
            let response =
                Response::builder().status(code).body(response.to_string().into_bytes().into());
            Ok(response.expect("the response is valid"))
        })
    }
}
