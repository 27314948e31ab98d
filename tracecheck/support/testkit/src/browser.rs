//! A real headless browser. A page that throws an error, violates its own security policy or loads
//! anything fails the test.
//!
//! The tests speak the Chrome DevTools protocol over two pipes that `sh` passes to the browser, so
//! the default build needs neither npm nor a driver. WebDriver or WebSocket crates would be too
//! heavy for one test.

use serde_json::{Value, json};
use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use tempfile::TempDir;

/// The environment variable that selects the browser.
const BROWSER_VARIABLE: &str = "RAFTLAB_BROWSER";
const BROWSER_NAMES: [&str; 4] = ["chromium", "google-chrome", "chromium-browser", "chrome"];
const MACOS_CHROME_PATH: &str = "/Applications/Google Chrome.app/Contents/MacOS/Google Chrome";
const FLAGS: [&str; 9] = [
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--hide-scrollbars",
    "--remote-debugging-pipe",
];
/// The browser reads from file descriptor 3 and writes to file descriptor 4. When run as root, it
/// will not start unless its sandbox is disabled.
const LAUNCH_SCRIPT: &str = r#"[ "$(id -u)" != 0 ] || set -- --no-sandbox "$@"
exec "$BROWSER" "$@" about:blank 3<&0 4>&1 </dev/null >/dev/null 2>&1"#;

/// A page in a browser.
pub struct Browser {
    child: Child,
    stdin: ChildStdin,
    messages: Receiver<Vec<u8>>,
    session: Option<String>,
    last_id: u64,
    /// The errors and policy violations that the page has caused.
    errors: Vec<String>,
    loaded: bool,
    /// The URL prefix that the page may load from, in addition to `file:` and `data:` URLs.
    allowed_prefix: String,
    _profile: TempDir,
}

/// Returns the browser to launch.
fn find() -> PathBuf {
    if !cfg!(unix) {
        crate::missing("a browser can only be controlled through Unix pipes");
    }
    if let Some(selected) = std::env::var_os(BROWSER_VARIABLE) {
        return selected.into();
    }
    if let Some(program) = BROWSER_NAMES.into_iter().find_map(crate::find_program) {
        return program;
    }
    let macos_chrome = PathBuf::from(MACOS_CHROME_PATH);
    if !macos_chrome.is_file() {
        crate::missing("neither Chromium nor Chrome is installed");
    }
    macos_chrome
}

/// Reads the browser's messages on a separate thread, so that the receiver can time out.
fn read_messages(stream: ChildStdout) -> Receiver<Vec<u8>> {
    let (sender, receiver) = mpsc::channel();
    let mut messages = BufReader::new(stream).split(0).map_while(Result::ok);
    std::thread::spawn(move || messages.try_for_each(|message| sender.send(message)));
    receiver
}

impl Browser {
    /// Launches a browser.
    pub fn start() -> Browser {
        let browser = find();
        let profile = TempDir::new().expect("a temporary directory can be created");
        let mut child = Command::new("sh")
            .args(["-c", LAUNCH_SCRIPT, "sh"])
            .args(FLAGS)
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .env("BROWSER", browser)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the shell starts");

        let stdin = child.stdin.take().expect("piped");
        let messages = read_messages(child.stdout.take().expect("piped"));
        let mut browser = Browser {
            child,
            stdin,
            messages,
            session: None,
            last_id: 0,
            errors: Vec::new(),
            loaded: false,
            allowed_prefix: "file:".to_owned(),
            _profile: profile,
        };

        // Open a tab, and subscribe to the events that `handle_event` needs.
        let target = browser.call("Target.createTarget", json!({ "url": "about:blank" }));
        let attach = json!({ "targetId": target["targetId"], "flatten": true });
        browser.session =
            browser.call("Target.attachToTarget", attach)["sessionId"].as_str().map(str::to_owned);
        for domain in ["Page", "Runtime", "Log", "Network"] {
            browser.call(&format!("{domain}.enable"), json!({}));
        }
        browser.resize(1440, 900);
        browser
    }

    /// Sends a command and waits for its response.
    fn call(&mut self, method: &str, params: Value) -> Value {
        self.last_id += 1;
        let mut message = json!({ "id": self.last_id, "method": method, "params": params });
        if let Some(session) = &self.session {
            message["sessionId"] = json!(session);
        }
        self.stdin
            .write_all(format!("{message}\0").as_bytes())
            .expect("the browser reads commands");
        loop {
            let mut response = self.read_message();
            if response["id"] == self.last_id {
                assert!(response["error"].is_null(), "{method}: {}", response["error"]);
                return response["result"].take();
            }
            self.handle_event(&response);
        }
    }

    fn read_message(&mut self) -> Value {
        let message = self.messages.recv_timeout(crate::TIMEOUT).unwrap_or_else(|error| {
            panic!(
                "the browser does not respond: {error}; check whether it starts with {}",
                FLAGS.join(" ")
            )
        });
        serde_json::from_slice(&message).expect("the response is valid JSON")
    }

    fn handle_event(&mut self, event: &Value) {
        let params = &event["params"];
        match event["method"].as_str().unwrap_or_default() {
            "Page.loadEventFired" => self.loaded = true,
            "Runtime.exceptionThrown" => self.errors.push(params["exceptionDetails"].to_string()),
            "Log.entryAdded" => self.errors.push(params["entry"]["text"].to_string()),
            "Page.javascriptDialogOpening" => {
                self.errors.push(format!("it opened a dialog: {params}"))
            }
            "Network.requestWillBeSent" => {
                let url = params["request"]["url"].as_str().unwrap_or_default();
                if !["file:", "data:", &self.allowed_prefix]
                    .iter()
                    .any(|allowed| url.starts_with(allowed))
                {
                    self.errors.push(format!("it requested {url}"));
                }
            }
            _ => {}
        }
    }

    /// Opens a file or a page on a local server, and waits until it has rendered. A served page may
    /// send requests to its server.
    pub fn open(&mut self, page: &str) {
        let url =
            if page.starts_with("http:") { page.to_owned() } else { format!("file://{page}") };
        self.allowed_prefix.clone_from(&url);
        self.call("Page.navigate", json!({ "url": url }));
        // The response arrives once the page has replaced the blank page, so any load event seen so
        // far may belong to the blank page.
        self.loaded = false;
        while !self.loaded {
            let event = self.read_message();
            self.handle_event(&event);
        }
        self.await_frame();
    }

    /// Waits for the next frame, and checks that the page did nothing forbidden.
    fn await_frame(&mut self) {
        self.eval(
            "new Promise((done) => requestAnimationFrame(() => requestAnimationFrame(() => \
             done(0))))",
        );
        assert!(
            self.errors.is_empty(),
            "the page did something forbidden:\n{}",
            self.errors.join("\n")
        );
    }

    /// Returns the value of an expression. Waits for promises.
    pub fn eval(&mut self, expression: &str) -> Value {
        let params =
            json!({ "expression": expression, "awaitPromise": true, "returnByValue": true });
        let mut response = self.call("Runtime.evaluate", params);
        assert!(
            response["exceptionDetails"].is_null(),
            "{expression}: {}",
            response["exceptionDetails"]
        );
        response["result"]["value"].take()
    }

    /// Returns the visible text of an element.
    pub fn text(&mut self, selector: &str) -> String {
        let text = self.eval(&format!("document.querySelector({}).innerText", json!(selector)));
        text.as_str().unwrap_or_default().to_owned()
    }

    /// Presses a key.
    pub fn press_key(&mut self, key: &str) {
        let text = if key.chars().count() == 1 { key } else { "" };
        self.call("Input.dispatchKeyEvent", json!({ "type": "keyDown", "key": key, "text": text }));
        self.call("Input.dispatchKeyEvent", json!({ "type": "keyUp", "key": key }));
        self.await_frame();
    }

    /// Clicks a point in the window.
    pub fn click(&mut self, x: f64, y: f64) {
        for kind in ["mousePressed", "mouseReleased"] {
            let params = json!({ "type": kind, "x": x, "y": y, "button": "left", "clickCount": 1 });
            self.call("Input.dispatchMouseEvent", params);
        }
        self.await_frame();
    }

    /// Clicks the centre of an element.
    pub fn click_element(&mut self, selector: &str) {
        // A pending redraw could move the element between its measurement and the click.
        self.await_frame();
        let center = self.eval(&format!(
            "(() => {{ const box = document.querySelector({}).getBoundingClientRect();
                return [box.x + box.width / 2, box.y + box.height / 2]; }})()",
            json!(selector)
        ));
        self.click(center[0].as_f64().expect("a number"), center[1].as_f64().expect("a number"));
    }

    /// Resizes the window.
    pub fn resize(&mut self, width: u32, height: u32) {
        let params =
            json!({ "width": width, "height": height, "deviceScaleFactor": 1, "mobile": false });
        self.call("Emulation.setDeviceMetricsOverride", params);
    }

    /// Sets the preferred colour scheme, light or dark.
    pub fn set_color_scheme(&mut self, scheme: &str) {
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        self.call("Emulation.setEmulatedMedia", json!({ "features": features }));
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        self.session = None;
        let close = json!({ "id": 0, "method": "Browser.close" });
        if self.stdin.write_all(format!("{close}\0").as_bytes()).is_err() {
            let _ = self.child.kill();
        }
        let _ = self.child.wait();
    }
}
