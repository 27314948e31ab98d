//! The word count job on a real file system, for one server's process.

use anyhow::{Context, bail};
use lab0b::COORDINATOR;
use lab0b::job::{Backend, KeyValue, Request, Response, Shape};
use protocol::{Node, NodeId};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;
use tracing::{info, warn};

/// The environment variable that tells a server's process its directory.
pub(crate) const DIRECTORY_VAR: &str = "LAB0B_DIRECTORY";
pub(crate) const PARTITIONS: usize = 4;
/// All map tasks together are slowed down by this much, which leaves time to kill a worker.
const TOTAL_DELAY: Duration = Duration::from_secs(45);
/// The limit on the delay of a single map task.
const MAX_DELAY: Duration = Duration::from_secs(2);
/// Limits the CPU time and the trace of a server that polls the files.
const READ_DELAY: Duration = Duration::from_millis(2);

/// Returns the words of a text, in lower case.
pub(crate) fn words(text: &str) -> impl Iterator<Item = String> {
    let words = text.split(|character: char| !character.is_alphabetic());
    words.filter(|word| !word.is_empty()).map(str::to_lowercase)
}

/// Starts a server, which ends with the program that has started it.
pub(crate) fn start(node: Node) {
    // Exit when standard input closes, which happens when the parent process ends.
    std::thread::spawn(|| {
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        std::process::exit(0);
    });

    // Exit on a panic. Otherwise it would end only its task, and the job would wait forever.
    let print_panic = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        print_panic(panic);
        std::process::exit(1);
    }));

    let directory = Directory { root: std::env::var_os(DIRECTORY_VAR).unwrap_or_default().into() };
    let id = node.id();
    let backend: Backend = Rc::new(move |request| {
        let directory = directory.clone();
        Box::pin(async move {
            directory.perform(id, request).await.unwrap_or_else(|error| {
                eprintln!("error: {error:#}");
                std::process::exit(1)
            })
        })
    });
    lab0b::start_with(node, backend);
}

fn not_found() -> Response {
    warn!("The file does not exist");
    Response::NotFound
}

/// The directory of a run. It has `inputs`, the shared `files`, and each server's disk, trace and
/// output.
#[derive(Clone)]
pub(crate) struct Directory {
    root: PathBuf,
}

impl Directory {
    pub(crate) fn create(root: &Path, inputs: &[String]) -> anyhow::Result<Directory> {
        if root.exists() {
            bail!("{} already exists. Pass a new directory as the first argument", root.display());
        }
        let context = || format!("cannot write to {}", root.display());
        fs::create_dir_all(root.join("files")).with_context(context)?;
        fs::create_dir_all(root.join("inputs")).with_context(context)?;

        let directory = Directory { root: root.to_owned() };
        for (input, text) in inputs.iter().enumerate() {
            fs::write(directory.input(input), text).with_context(context)?;
        }
        Ok(directory)
    }

    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    pub(crate) fn log(&self, server: usize) -> PathBuf {
        self.root.join(format!("s{server}.log"))
    }

    pub(crate) fn is_finished(&self) -> bool {
        self.root.join("finished").exists()
    }

    fn input(&self, input: usize) -> PathBuf {
        self.root.join("inputs").join(input.to_string())
    }

    fn file(&self, name: &str) -> PathBuf {
        self.root.join("files").join(name)
    }

    fn list(&self, folder: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(self.root.join(folder))? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort();
        Ok(names)
    }

    /// Returns the pairs of a file, if it exists.
    pub(crate) fn read(&self, name: &str) -> anyhow::Result<Option<Vec<KeyValue>>> {
        match fs::read(self.file(name)) {
            Ok(json) => {
                serde_json::from_slice(&json).with_context(|| format!("{name} is incomplete"))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => bail!("cannot read {name}: {error}"),
        }
    }

    async fn perform(&self, node: NodeId, request: Request) -> anyhow::Result<Response> {
        if let Some(name) = request.invalid_name() {
            bail!(
                "invalid file name {name:?}. A name has 1 to 100 letters, digits, `-`, `_` and \
                 `.`, and does not start with `.`"
            );
        }

        // As in the tests, the server's other tasks run during every request.
        match request {
            Request::Read(_) | Request::List => tokio::time::sleep(READ_DELAY).await,
            _ => tokio::task::yield_now().await,
        }

        match request {
            Request::Shape => {
                let inputs = self.list("inputs")?.len();
                Ok(Response::Shape(Shape { inputs, partitions: PARTITIONS }))
            }
            Request::Map(input) => self.map(input).await,
            Request::Reduce(_, values) => Ok(Response::Value(values.len().to_string())),
            Request::Read(file) => {
                info!(file, "Read");
                Ok(self.read(&file)?.map_or_else(not_found, Response::Pairs))
            }
            Request::List => {
                info!("List");
                Ok(Response::Names(self.list("files")?))
            }
            Request::Write(file, pairs) => {
                info!(file, pairs = pairs.len(), "Write");
                self.respond(fs::write(self.file(&file), serde_json::to_vec(&pairs)?))
            }
            Request::Rename(from, to) => {
                info!(from, to, "Rename");
                self.respond(fs::rename(self.file(&from), self.file(&to)))
            }
            Request::Remove(file) => {
                info!(file, "Remove");
                self.respond(fs::remove_file(self.file(&file)))
            }
            Request::Returned if node == COORDINATOR.into() => {
                self.respond(fs::write(self.root.join("finished"), ""))
            }
            Request::Returned => Ok(Response::Done),
        }
    }

    /// Returns the response to a request that changes a file.
    fn respond(&self, result: io::Result<()>) -> anyhow::Result<Response> {
        match result {
            Ok(()) => Ok(Response::Done),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(not_found()),
            Err(error) => bail!("cannot write to {}: {error}", self.root.display()),
        }
    }

    async fn map(&self, input: usize) -> anyhow::Result<Response> {
        info!(input, "Map");
        let text = fs::read_to_string(self.input(input));
        let text = text.with_context(|| format!("cannot read input {input}"))?;
        let inputs = self.list("inputs")?.len() as u32;
        tokio::time::sleep(MAX_DELAY.min(TOTAL_DELAY / inputs)).await;
        let pairs = words(&text).map(|key| KeyValue { key, value: "1".to_owned() });
        Ok(Response::Pairs(pairs.collect()))
    }
}
