//! A fake Kubernetes node. It runs pods as local processes with separate IP addresses, and volumes
//! as directories.

use crate::api::FakeApi;
use k8s_openapi::api::core::v1::Secret;
use labrpc::process::{Process, command, free_addresses};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use tempfile::TempDir;
use testkit::http::Request;

/// The image that contains the binaries built in this workspace.
pub(crate) const IMAGE: &str = "kvserver";
/// Another name for the same binaries.
pub(crate) const NEXT_IMAGE: &str = "kvserver:next";
/// The image that contains an earlier version's binaries, taken from the `RAFTLAB_OLD_PROGRAMS`
/// directory.
pub(crate) const OLD_IMAGE: &str = "kvserver:1";

/// The name of a failed node. Its pods keep their last reported state.
pub(crate) const FAILED_NODE: &str = "gone";

/// The fake node. It runs until it is dropped.
pub(crate) struct FakeNode {
    stop_requested: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
    pub(crate) folder: PathBuf,
    /// Identifies this node's network.
    port: u16,
}

struct Kubelet {
    api: FakeApi,
    folder: PathBuf,
    /// The ports for HTTP and health checks. Every pod uses the same ports at its own address.
    ports: [u16; 2],
    processes: BTreeMap<String, Process>,
    /// The pods that have received SIGTERM. A second signal would skip the leadership transfer.
    signaled: BTreeSet<String>,
}

impl FakeNode {
    pub(crate) fn start(api: FakeApi) -> FakeNode {
        let folder = TempDir::new().expect("a temporary directory").keep();
        let addresses = free_addresses(2).expect("two ports are free");
        let mut kubelet = Kubelet {
            api,
            folder: folder.clone(),
            ports: [addresses[0].port(), addresses[1].port()],
            processes: BTreeMap::new(),
            signaled: BTreeSet::new(),
        };
        let stop_requested = Arc::new(AtomicBool::new(false));
        let stop_flag = stop_requested.clone();
        let thread = thread::spawn(move || {
            while !stop_flag.load(Ordering::Relaxed) {
                kubelet.sync_pods();
                thread::sleep(Duration::from_millis(50));
            }
        });
        FakeNode { stop_requested, thread: Some(thread), folder, port: addresses[0].port() }
    }

    /// Returns the address of a server's pod.
    pub(crate) fn address(&self, server: u8) -> String {
        address(self.port, server)
    }
}

impl Drop for FakeNode {
    fn drop(&mut self) {
        self.stop_requested.store(true, Ordering::Relaxed);
        let _ = self.thread.take().expect("the thread is joined only once").join();
        if !thread::panicking() {
            let _ = fs::remove_dir_all(&self.folder);
        }
    }
}

/// Returns the path of a program in an image, if this node has the image.
fn program(image: &Value, name: &str) -> Option<PathBuf> {
    match image.as_str()? {
        IMAGE | NEXT_IMAGE => Some(testkit::built_program(name)),
        OLD_IMAGE => Some(Path::new(&std::env::var_os("RAFTLAB_OLD_PROGRAMS")?).join(name)),
        _ => None,
    }
}

/// Returns the ID of a pod's server; 255 for any other pod.
fn server_id(pod: &Value) -> u8 {
    let server = pod["metadata"]["labels"]["raftlab.io/server"].as_str();
    server.and_then(|server| server.trim_start_matches('s').parse().ok()).unwrap_or(255)
}

/// Returns the address of a server's pod. Each node has a separate network, derived from its first
/// port.
fn address(port: u16, server: u8) -> String {
    let [high, low] = port.to_be_bytes();
    format!("127.{high}.{low}.{server}")
}

impl Kubelet {
    fn address(&self, server: u8) -> String {
        address(self.ports[0], server)
    }

    /// Returns a pod's IP address. A machine has only one IPv6 loopback address, so the IPv6
    /// addresses here are mapped to IPv4.
    fn pod_ip(&self, server: u8) -> IpAddr {
        let prefix = if self.api.lock().is_ipv6 { "::ffff:" } else { "" };
        format!("{prefix}{}", self.address(server)).parse().expect("an IP address")
    }

    fn sync_pods(&mut self) {
        let pods = self.api.lock().list("pods");
        for pod in &pods {
            let name = pod["metadata"]["name"].as_str().expect("pods have names");
            if pod["spec"]["nodeName"] == FAILED_NODE {
                self.processes.remove(name);
                continue;
            }
            let is_terminating = pod["metadata"]["deletionTimestamp"].is_string();
            let status = match self.processes.get_mut(name) {
                Some(process) => match process.exit_status() {
                    Some(_) if is_terminating => {
                        self.processes.remove(name);
                        self.signaled.remove(name);
                        self.api.lock().remove("pods", name);
                        continue;
                    }
                    Some(status) => {
                        json!({ "phase": if status.success() { "Succeeded" } else { "Failed" } })
                    }
                    None if is_terminating => {
                        if self.signaled.insert(name.to_owned()) {
                            kill(Pid::from_raw(process.id() as i32), Signal::SIGTERM)
                                .expect("the server is running");
                        }
                        continue;
                    }
                    None => self.running_status(pod),
                },
                None if is_terminating => {
                    self.api.lock().remove("pods", name);
                    continue;
                }
                None if program(&pod["spec"]["containers"][0]["image"], "kvserver").is_none() => {
                    waiting_status("image not found")
                }
                None => {
                    let Some(process) = self.run(name, pod) else { continue };
                    self.processes.insert(name.to_owned(), process);
                    continue;
                }
            };
            if pod["status"] != status {
                let mut api = self.api.lock();
                if let Some(mut pod) = api.get("pods", name).cloned() {
                    pod["status"] = status;
                    api.put("pods", pod);
                }
            }
        }
        self.delete_volumes(&pods);
    }

    fn running_status(&self, pod: &Value) -> Value {
        let address = self.address(server_id(pod));
        let ready = is_ready(&format!("{address}:{}", self.ports[1]));
        json!({
            "phase": "Running",
            "podIP": self.pod_ip(server_id(pod)),
            "conditions": [{ "type": "Ready", "status": if ready { "True" } else { "False" } }],
            "containerStatuses": [{
                "name": "one", "image": "", "imageID": "", "ready": ready, "restartCount": 0, "state": { "running": {} },
            }],
        })
    }

    fn delete_volumes(&self, pods: &[Value]) {
        let mut api = self.api.lock();
        for claim in api.list("persistentvolumeclaims") {
            let name = claim["metadata"]["name"].as_str().expect("claims have names");
            let uses_claim = |pod: &Value| {
                pod["spec"]["volumes"][0]["persistentVolumeClaim"]["claimName"] == name
            };
            if claim["metadata"]["deletionTimestamp"].is_string() && !pods.iter().any(uses_claim) {
                let _ = fs::remove_dir_all(self.volume(&claim));
                api.remove("persistentvolumeclaims", name);
            }
        }
    }

    fn volume(&self, claim: &Value) -> PathBuf {
        self.folder.join(claim["metadata"]["uid"].as_str().expect("claims have a UID"))
    }

    /// Starts a pod's program once its volume exists.
    fn run(&self, name: &str, pod: &Value) -> Option<Process> {
        let (spec, container) = (&pod["spec"], &pod["spec"]["containers"][0]);
        let mut command = command(program(&container["image"], container["command"][0].as_str()?)?);
        let log =
            File::options().create(true).append(true).open(self.folder.join(format!("{name}.log")));
        let start = |command: &mut Command| {
            Process::start(command, log.expect("the output file is created"))
                .expect("the program starts")
        };
        let Some(claim) = spec["volumes"][0]["persistentVolumeClaim"]["claimName"].as_str() else {
            return Some(start(
                command.args(container["args"].as_array()?.iter().filter_map(Value::as_str)),
            ));
        };
        let api = self.api.lock();
        let data = self.volume(api.get("persistentvolumeclaims", claim)?);
        let secret =
            api.get("secrets", spec["volumes"][1]["secret"]["secretName"].as_str()?)?.clone();
        let authority = api.get("secrets", "kv-authority")?.clone();
        drop(api);
        let certificates = self.folder.join(format!("{name}-certificates"));
        fs::create_dir_all(&data)
            .and_then(|()| fs::create_dir_all(&certificates))
            .expect("the directory is created");
        let secret: Secret = serde_json::from_value(secret).expect("the secret is valid");
        for file in spec["volumes"][1]["secret"]["items"].as_array()? {
            let text = &secret.data.as_ref()?.get(file["key"].as_str()?)?.0;
            fs::write(certificates.join(file["path"].as_str()?), text)
                .expect("the file is written");
        }
        let authority: Secret = serde_json::from_value(authority).expect("the secret is valid");
        if spec["volumes"][2]["secret"]["secretName"] == "kv-authority" {
            fs::write(certificates.join("ca-key.pem"), &authority.data?["ca-key.pem"].0)
                .expect("the file is written");
        }
        // Translate names, addresses and directories as Kubernetes would.
        let host = |server| match self.pod_ip(server) {
            IpAddr::V4(address) => address.to_string(),
            IpAddr::V6(address) => format!("[{address}]"),
        };
        let pod_address = host(server_id(pod));
        let any_address = if self.api.lock().is_ipv6 { "[::]" } else { "0.0.0.0" };
        let translate = |text: &Value| {
            let mut text = text.as_str().unwrap_or_default().to_owned();
            for server in 1..=255 {
                text = text.replace(&format!("s{server}.kv:"), &format!("{}:", host(server)));
            }
            text.replace(
                &format!("{any_address}:8080"),
                &format!("{}:{}", pod_address, self.ports[0]),
            )
            .replace(&format!("{any_address}:8090"), &format!("{}:{}", pod_address, self.ports[1]))
            .replace(any_address, &pod_address)
            .replace("/certificates", &certificates.to_string_lossy())
            .replace("/authority", &certificates.to_string_lossy())
            .replace("/data", &data.to_string_lossy())
        };
        command
            .args(container["args"].as_array()?.iter().map(translate))
            .env("KVSERVER_STORAGE_DATA", &data);
        // Heartbeats may be late while other tests are running.
        command.env("KVSERVER_RAFT_ELECTION_TIMEOUT", "1s");
        for variable in container["env"].as_array()? {
            let value = match variable["valueFrom"]["secretKeyRef"]["key"].as_str() {
                Some(key) => secret
                    .data
                    .as_ref()?
                    .get(key)
                    .map(|text| String::from_utf8_lossy(&text.0).into_owned()),
                None => Some(translate(&variable["value"])),
            };
            command.envs(variable["name"].as_str().zip(value));
        }
        Some(start(&mut command))
    }
}

fn waiting_status(reason: &str) -> Value {
    json!({
        "phase": "Pending",
        "containerStatuses": [{
            "name": "one", "image": "", "imageID": "", "ready": false, "restartCount": 0,
            "state": { "waiting": { "reason": "ErrImagePull", "message": reason } },
        }],
    })
}

fn is_ready(address: &str) -> bool {
    let request = Request::new("GET", "/readyz").timeout(Duration::from_secs(1));
    request.send(address).is_ok_and(|response| response.status == 200)
}
