//! `/txn`, `/pairs` and `/leases`, which require the store. The JSON format is defined in
//! [`kv_cluster::json`].

use crate::App;
use crate::answer::{ApiError, json};
use crate::body::collect_for_write;
use crate::conditions::NoBody;
use crate::large::{Reservation, SMALL_RESULT_BYTES, Texts, list, to_json};
use crate::metrics::RequestKind;
use crate::query::{DEFAULT_LIMIT, Names, Query};
use axum::Extension;
use axum::extract::Request;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use kv_cluster::json;
use kv_cluster::protocol::{Consistency, StoreResult};
use kv_store::{
    Answer, Command, CommandError, Done, Footprint, Keys, LeaseId, Operation, Pair, Read,
    ReadResult,
};
use labrpc::context;
use serde::Deserialize;
use serde_json::{Value, json as object};

impl From<CommandError> for ApiError {
    fn from(error: CommandError) -> ApiError {
        let status = match error {
            CommandError::Compacted(_) => StatusCode::GONE,
            CommandError::NoLease => StatusCode::NOT_FOUND,
            CommandError::LeaseExists => StatusCode::CONFLICT,
            _ => StatusCode::BAD_REQUEST,
        };
        ApiError::new(status, error.to_string())
    }
}

pub(crate) async fn execute(app: &App, command: Command) -> Result<Answer, ApiError> {
    let result = app.await_response(app.node.execute(context(), command)).await?;
    flatten_errors(result)
}

pub(crate) async fn find(
    app: &App,
    read: Read,
    consistency: Consistency,
) -> Result<Answer, ApiError> {
    let result = app.await_response(app.node.find(context(), read, consistency)).await?;
    flatten_errors(result)
}

/// Converts both the server's and the store's refusal to an error response.
pub(crate) fn flatten_errors<T>(result: StoreResult<T>) -> Result<T, ApiError> {
    result?.map_err(ApiError::from)
}

pub(crate) async fn txn(app: App, request: Request) -> Result<Response, ApiError> {
    let (_, body) = collect_for_write(&app, request).await?;
    let text = std::str::from_utf8(&body)
        .map_err(|_| ApiError::bad_request("the transaction must be JSON text"))?;
    let txn = json::parse_transaction(text).map_err(ApiError::invalid)?;
    let operation = Operation::Txn(txn);
    let kind = operation.only_reads().then_some(Extension(RequestKind::TxnRead));
    Ok((kind, execute_txn(&app, operation).await).into_response())
}

async fn execute_txn(app: &App, operation: Operation) -> Result<Response, ApiError> {
    let (answer, reservation) = if operation.only_reads() {
        let run = || execute(app, Command::Do(operation.clone()));
        app.result_memory.read(run, Answer::pair_bytes).await?
    } else {
        write_with_results(app, operation).await?
    };
    Ok(reservation.into_json_response(answer_texts(answer)))
}

/// Executes a write. It cannot be repeated, so it first waits for the memory for its results,
/// unless they are small.
async fn write_with_results(
    app: &App,
    operation: Operation,
) -> Result<(Answer, Reservation), ApiError> {
    let memory = &app.result_memory;
    let max_pairs = usize::try_from(operation.max_pairs()).unwrap_or(usize::MAX);
    let max_bytes = max_pairs.saturating_mul(size_of::<Pair>());
    if let Some(reservation) = memory.try_reserve(max_bytes) {
        return Ok((execute(app, Command::Do(operation)).await?, reservation));
    }

    // There is no memory for the worst case, so find out whether it is needed.
    let footprint = Footprint::of(&operation);
    let growth = memory.limit_growth(footprint.growth()).await;
    if finds_few_pairs(app, footprint.reads).await {
        let answer = execute(app, Command::Do(operation)).await?;
        let reservation = memory.reserve(answer.pair_bytes()).await;
        return Ok((answer, reservation));
    }
    drop(growth);

    let reservation = memory.reserve(max_bytes).await;
    Ok((execute(app, Command::Do(operation)).await?, reservation))
}

/// Whether the results of these reads are small together. If a read fails, that is not known.
async fn finds_few_pairs(app: &App, reads: Vec<Read>) -> bool {
    let mut pair_count = 0;
    let mut consistency = Consistency::Strong;
    for read in reads {
        let limit = read.limit.unwrap_or(u64::MAX);
        let answer = find(app, Read { only_count: true, ..read }, consistency).await;
        let Ok(Answer { done: Done::Read(result), .. }) = answer else { return false };
        pair_count += result.count.min(limit) as usize;
        if pair_count > SMALL_RESULT_BYTES / size_of::<Pair>() {
            return false;
        }
        // The first read has brought the server up to date.
        consistency = Consistency::Stale;
    }
    true
}

/// Encodes an answer on demand, as [`json::answer`] would at once.
fn answer_texts(answer: Answer) -> Texts {
    Box::new(nested_texts(answer).chain(["\n".to_owned()]))
}

/// Encodes an answer without the final newline, so that it can be part of a transaction's answer.
fn nested_texts(Answer { revision, done }: Answer) -> Texts {
    let start = format!(r#"{{"revision":{revision}"#);
    let encode = |pair: Pair| to_json(&json::pair(&pair));
    match done {
        Done::Read(ReadResult { pairs, more, count }) => {
            let pairs = list(format!(r#"{start},"pairs":["#), pairs.into_iter().map(encode), "]");
            Box::new(pairs.chain([format!(r#","more":{more},"count":{count}}}"#)]))
        }
        Done::Put(Some(pair)) => {
            list(format!(r#"{start},"previous":["#), [pair].into_iter().map(encode), "]}")
        }
        Done::Delete(count, pairs) if !pairs.is_empty() => {
            let before = format!(r#"{start},"deleted":{count},"previous":["#);
            list(before, pairs.into_iter().map(encode), "]}")
        }
        Done::Txn(succeeded, answers) => {
            let before = format!(r#"{start},"succeeded":{succeeded},"answers":["#);
            let answers = answers.into_iter().enumerate().flat_map(|(index, answer)| {
                let separator = if index == 0 { "" } else { "," };
                [separator.to_owned()].into_iter().chain(nested_texts(answer))
            });
            Box::new([before].into_iter().chain(answers).chain(["]}".to_owned()]))
        }
        // The remaining answers have no pairs, so they are small enough to encode at once.
        done => Box::new([to_json(&json::answer(&Answer { revision, done }))].into_iter()),
    }
}

/// Returns the keys selected by the parameters: a single key, all keys with a prefix, or all keys.
pub(crate) fn keys(query: &Query) -> Keys {
    match &query.key {
        Some(key) => Keys::One(key.clone()),
        None => Keys::with_prefix(&query.prefix),
    }
}

pub(crate) async fn pairs(app: App, uri: Uri) -> Result<Response, ApiError> {
    let query = Query::parse(&uri, &["key", "prefix", "limit", "revision", "consistency"])?;
    let limit = Some(query.limit.unwrap_or(DEFAULT_LIMIT).into());
    let read = Read { revision: query.revision, limit, ..Read::of(keys(&query)) };
    let run = || find(&app, read.clone(), query.consistency);
    let (answer, reservation) = app.result_memory.read(run, Answer::pair_bytes).await?;
    Ok(reservation.into_json_response(answer_texts(answer)))
}

fn parse_lease(id: &str) -> Result<LeaseId, ApiError> {
    json::parse_lease_id(id).map_err(ApiError::invalid)
}

fn lease_json(lease: LeaseId, seconds: i64) -> Value {
    object!({ "lease": json::format_lease_id(lease), "seconds": seconds })
}

/// Parses a body that requests a TTL.
pub(crate) fn parse_seconds(body: &[u8]) -> Result<i64, ApiError> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct GrantRequest {
        seconds: u32,
    }
    let GrantRequest { seconds } = serde_json::from_slice(body)
        .map_err(|error| ApiError::bad_request(format!(r#"expected {{"seconds":60}}: {error}"#)))?;
    Ok(seconds.max(1).into())
}

pub(crate) async fn grant(app: App, request: Request) -> Result<Response, ApiError> {
    let (_, body) = collect_for_write(&app, request).await?;
    let seconds = parse_seconds(&body)?;
    let lease = rand::random_range(1..=LeaseId::MAX);
    execute(&app, Command::Grant { lease, seconds }).await?;
    Ok(json(StatusCode::CREATED, &lease_json(lease, seconds)))
}

pub(crate) async fn leases(app: App, uri: Uri) -> Result<Response, ApiError> {
    Query::parse(&uri, &[])?;
    let read = || async { Ok(app.await_response(app.node.leases(context())).await??) };
    let (leases, reservation) =
        app.result_memory.read(read, |leases| size_of_val(&leases[..])).await?;
    let leases = leases.into_iter().map(|(lease, seconds)| to_json(&lease_json(lease, seconds)));
    Ok(reservation.into_json_response(list(r#"{"leases":["#.to_owned(), leases, "]}\n")))
}

pub(crate) async fn renew(app: App, Names(id): Names<String>) -> Result<Response, ApiError> {
    let lease = parse_lease(&id)?;
    let seconds = app.await_response(app.node.renew(context(), vec![lease])).await??;
    match seconds.first() {
        Some(seconds) if *seconds > 0 => Ok(json(StatusCode::OK, &lease_json(lease, *seconds))),
        _ => Err(CommandError::NoLease.into()),
    }
}

pub(crate) async fn remaining(app: App, Names(id): Names<String>) -> Result<Response, ApiError> {
    let lease = parse_lease(&id)?;
    let ttl = app.await_response(app.node.remaining(context(), lease)).await??;
    let (seconds_left, seconds_granted) = ttl.ok_or(CommandError::NoLease)?;
    let mut response = lease_json(lease, seconds_granted);
    response["left"] = seconds_left.into();
    Ok(json(StatusCode::OK, &response))
}

pub(crate) async fn revoke(
    app: App,
    Names(id): Names<String>,
    _: NoBody,
) -> Result<Response, ApiError> {
    let answer = execute(&app, Command::Revoke(parse_lease(&id)?)).await?;
    Ok(json(StatusCode::OK, &json::answer(&answer)))
}

#[test]
fn an_answer_is_the_same_whether_it_is_streamed_or_not() {
    let pair = Pair { key: r#""pairs":["#.into(), value: (&[0xff]).into(), ..Pair::default() };
    let answer = |done| Answer { revision: 7, done };
    let mut answers = vec![answer(Done::Put(None)), answer(Done::Put(Some(pair.clone())))];
    for count in 0..3 {
        let pairs = vec![pair.clone(); count];
        answers.push(answer(Done::Delete(5, pairs.clone())));
        answers.push(answer(Done::Read(ReadResult { pairs, more: count == 1, count: 9 })));
    }
    answers.push(answer(Done::Txn(false, Vec::new())));
    answers.push(answer(Done::Txn(true, answers.clone())));

    for answer in answers {
        let expected = to_json(&json::answer(&answer)) + "\n";
        assert_eq!(answer_texts(answer).collect::<String>(), expected);
    }
}
