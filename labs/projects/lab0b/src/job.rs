//! What the kit provides: a job's two functions, and a file system that all servers share.

use labrpc::LocalBoxFuture;
use serde::{Deserialize, Serialize};
use std::io;
use std::rc::Rc;

/// What `map` returns, and what files consist of.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyValue {
    /// Any text.
    pub key: String,
    /// Any text.
    pub value: String,
}

/// A job and its files. Clones refer to the same job.
///
/// A file's name has at most 100 letters, digits, `-`, `_` and `.`, and does not start with `.`.
#[derive(Clone)]
pub struct Job {
    backend: Backend,
    shape: Shape,
}

impl Job {
    pub(crate) async fn open(backend: Backend) -> Job {
        match backend(Request::Shape).await {
            Response::Shape(shape) => Job { backend, shape },
            other => other.unexpected(),
        }
    }

    /// Returns the number of inputs, which are numbered from 0.
    pub fn inputs(&self) -> usize {
        self.shape.inputs
    }

    /// Returns the number of partitions, which are numbered from 0.
    pub fn partitions(&self) -> usize {
        self.shape.partitions
    }

    /// Returns the partition to which a key belongs.
    pub fn partition_of(&self, key: &str) -> usize {
        self.shape.partition_of(key)
    }

    /// Returns the name of the file for a partition's results, such as `out-0`.
    pub fn output_name(&self, partition: usize) -> String {
        output_name(partition)
    }

    /// Reads an input, and applies the job's map function. The same input gives the same pairs.
    pub async fn map(&self, input: usize) -> Vec<KeyValue> {
        match (self.backend)(Request::Map(input)).await {
            Response::Pairs(pairs) => pairs,
            other => other.unexpected(),
        }
    }

    /// Applies the job's reduce function to all values of a key, in any order.
    pub async fn reduce(&self, key: &str, values: Vec<String>) -> String {
        match (self.backend)(Request::Reduce(key.to_owned(), values)).await {
            Response::Value(value) => value,
            other => other.unexpected(),
        }
    }

    /// Creates a file or empties it, and then writes the pairs. This is not atomic: the file is
    /// incomplete until the call returns, and stays so if the server crashes.
    pub async fn write(&self, name: &str, pairs: &[KeyValue]) {
        (self.backend)(Request::Write(name.to_owned(), pairs.to_vec())).await;
    }

    /// Returns the pairs in a file.
    ///
    /// # Errors
    /// Returns an error if the file does not exist.
    pub async fn read(&self, name: &str) -> io::Result<Vec<KeyValue>> {
        match (self.backend)(Request::Read(name.to_owned())).await {
            Response::Pairs(pairs) => Ok(pairs),
            _ => Err(not_found(name)),
        }
    }

    /// Renames a file atomically. It replaces any file that is named `to`.
    ///
    /// # Errors
    /// Returns an error if the file does not exist.
    pub async fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        match (self.backend)(Request::Rename(from.to_owned(), to.to_owned())).await {
            Response::Done => Ok(()),
            _ => Err(not_found(from)),
        }
    }

    /// Removes a file, if it exists.
    pub async fn remove(&self, name: &str) {
        (self.backend)(Request::Remove(name.to_owned())).await;
    }

    /// Returns the names of all files in order, including the incomplete ones.
    pub async fn list(&self) -> Vec<String> {
        match (self.backend)(Request::List).await {
            Response::Names(names) => names,
            other => other.unexpected(),
        }
    }
}

fn not_found(name: &str) -> io::Error {
    io::Error::new(io::ErrorKind::NotFound, format!("the file `{name}` does not exist"))
}

// The rest of this file connects a `Job` to the tests or to real files.

/// Performs the requests of a [`Job`].
#[doc(hidden)]
pub type Backend = Rc<dyn Fn(Request) -> LocalBoxFuture<'static, Response>>;

#[doc(hidden)]
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Shape {
    pub inputs: usize,
    pub partitions: usize,
}

impl Shape {
    pub fn partition_of(self, key: &str) -> usize {
        // `DefaultHasher` may differ between versions of Rust.
        let hash = key.bytes().fold(0, |hash: u32, byte| hash.wrapping_mul(31) ^ u32::from(byte));
        hash as usize % self.partitions
    }
}

#[doc(hidden)]
pub fn output_name(partition: usize) -> String {
    format!("out-{partition}")
}

#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
pub enum Request {
    Shape,
    Map(usize),
    Reduce(String, Vec<String>),
    Write(String, Vec<KeyValue>),
    Read(String),
    Rename(String, String),
    Remove(String),
    List,
    /// The student's `coordinator` or `worker` has returned.
    Returned,
}

impl Request {
    /// Returns a name in the request that no file can have.
    pub fn invalid_name(&self) -> Option<&str> {
        let names = match self {
            Request::Write(name, _) | Request::Read(name) | Request::Remove(name) => [name, name],
            Request::Rename(from, to) => [from, to],
            _ => return None,
        };
        names.into_iter().map(String::as_str).find(|name| !is_valid_name(name))
    }
}

fn is_valid_name(name: &str) -> bool {
    (1..=100).contains(&name.len())
        && !name.starts_with('.')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

#[doc(hidden)]
#[derive(Debug, Serialize, Deserialize)]
pub enum Response {
    Shape(Shape),
    Pairs(Vec<KeyValue>),
    Value(String),
    Names(Vec<String>),
    Done,
    NotFound,
}

impl Response {
    fn unexpected(self) -> ! {
        unreachable!("the kit gave the response {self:?} to another kind of request")
    }
}
