//! A headless Chromium, driven over its DevTools protocol.

#![allow(dead_code, clippy::unwrap_used)]

use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use base64::Engine;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::stream::MaybeTlsStream;
use tokio_tungstenite::tungstenite::{Message, WebSocket, connect};

const NAMES: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "chrome"];
/// A generous timeout for every step.
const PATIENCE: Duration = Duration::from_secs(120);

/// The browser's program. Panics if there is none.
pub fn program() -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let dirs: Vec<PathBuf> = std::env::split_paths(&path).collect();
    let mut all = NAMES
        .iter()
        .flat_map(|name| dirs.iter().map(move |dir| dir.join(name)));
    let found = all.find(|program| program.is_file());
    found.unwrap_or_else(|| panic!("this test needs one of {NAMES:?} on PATH"))
}

/// A page in its own browser process, which is killed when the page is dropped.
pub struct Page {
    browser: Child,
    socket: WebSocket<MaybeTlsStream<TcpStream>>,
    session: String,
    sent: u64,
    /// The DevTools events received so far.
    events: Vec<Value>,
    _profile: tempfile::TempDir,
}

impl Drop for Page {
    fn drop(&mut self) {
        let _ = self.browser.kill();
        let _ = self.browser.wait();
    }
}

impl Page {
    pub fn open(program: PathBuf) -> Page {
        let profile = tempfile::tempdir().unwrap();
        let mut browser = Command::new(program)
            .args([
                "--headless=new",
                "--no-sandbox",
                "--disable-gpu",
                "--disable-dev-shm-usage",
                "--no-first-run",
            ])
            .args([
                "--disable-background-networking",
                "--remote-debugging-port=0",
            ])
            .arg(format!("--user-data-dir={}", profile.path().display()))
            .arg("about:blank")
            .stderr(Stdio::piped())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let mut said = BufReader::new(browser.stderr.take().unwrap())
            .lines()
            .map_while(Result::ok);
        let address =
            said.find_map(|line| Some(line.strip_prefix("DevTools listening on ")?.to_owned()));
        // Keep reading its stderr, because writing to a closed pipe would kill the browser.
        std::thread::spawn(move || said.for_each(drop));
        let (socket, _) = connect(address.expect("the browser says where it listens")).unwrap();
        if let MaybeTlsStream::Plain(stream) = socket.get_ref() {
            stream.set_read_timeout(Some(PATIENCE)).unwrap();
        }
        let mut page = Page {
            browser,
            socket,
            session: String::new(),
            sent: 0,
            events: Vec::new(),
            _profile: profile,
        };
        let target = page.ask("Target.createTarget", json!({"url": "about:blank"}));
        let attach = json!({"targetId": target["targetId"], "flatten": true});
        page.session = page.ask("Target.attachToTarget", attach)["sessionId"]
            .as_str()
            .unwrap()
            .to_owned();
        for domain in ["Page", "Runtime", "Log", "Network"] {
            page.ask(&format!("{domain}.enable"), json!({}));
        }
        page
    }

    /// Sends a DevTools command, and returns its result.
    pub fn ask(&mut self, method: &str, params: Value) -> Value {
        self.sent += 1;
        let mut command = json!({"id": self.sent, "method": method, "params": params});
        if !self.session.is_empty() {
            command["sessionId"] = json!(self.session);
        }
        self.socket
            .send(Message::text(command.to_string()))
            .unwrap();
        loop {
            let Message::Text(text) = self.socket.read().unwrap() else {
                continue;
            };
            let answer: Value = serde_json::from_str(&text).unwrap();
            if answer["id"] == self.sent {
                assert!(answer["error"].is_null(), "{method}: {}", answer["error"]);
                return answer["result"].clone();
            }
            self.events.push(answer);
        }
    }

    /// Evaluates an expression in the page, and awaits it if it is a promise.
    pub fn eval(&mut self, expression: &str) -> Value {
        let params = json!({"expression": expression, "returnByValue": true, "awaitPromise": true});
        let answer = self.ask("Runtime.evaluate", params);
        assert!(
            answer["exceptionDetails"].is_null(),
            "{expression}: {}",
            answer["exceptionDetails"]
        );
        answer["result"]["value"].clone()
    }

    pub fn go(&mut self, file: &std::path::Path) {
        let url = format!("file://{}", file.display());
        self.ask("Page.navigate", json!({"url": url}));
        self.until(&format!(
            "location.href === '{url}' && document.readyState === 'complete'"
        ));
        // Only a page with a timeline has a script to wait for.
        self.until(
            "!document.querySelector('.stage') || document.documentElement.dataset.ready === 'yes'",
        );
    }

    /// Waits until an expression is true.
    pub fn until(&mut self, expression: &str) {
        let begun = Instant::now();
        while self.eval(expression) != true {
            assert!(begun.elapsed() < PATIENCE, "never true: {expression}");
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Presses and releases a key.
    pub fn key(&mut self, key: &str) {
        let text = match key {
            "Enter" => "\r",
            one if one.len() == 1 => one,
            _ => "",
        };
        for kind in ["keyDown", "keyUp"] {
            let mut params = json!({"type": kind, "key": key, "code": key});
            if kind == "keyDown" && !text.is_empty() {
                params["text"] = json!(text);
            }
            self.ask("Input.dispatchKeyEvent", params);
        }
    }

    pub fn size(&mut self, width: u32, height: u32) {
        let params = json!({"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600});
        self.ask("Emulation.setDeviceMetricsOverride", params);
    }

    pub fn theme(&mut self, theme: &str) {
        let features = json!([{"name": "prefers-color-scheme", "value": theme}]);
        self.ask("Emulation.setEmulatedMedia", json!({"features": features}));
    }

    fn bytes(&mut self, method: &str, params: Value) -> Vec<u8> {
        let data = self.ask(method, params)["data"]
            .as_str()
            .unwrap()
            .to_owned();
        base64::engine::general_purpose::STANDARD
            .decode(data)
            .unwrap()
    }

    /// A screenshot in PNG format.
    pub fn picture(&mut self) -> Vec<u8> {
        self.bytes("Page.captureScreenshot", json!({"format": "png"}))
    }

    pub fn pdf(&mut self) -> Vec<u8> {
        self.bytes(
            "Page.printToPDF",
            json!({"paperWidth": 8.27, "paperHeight": 11.69}),
        )
    }

    /// Errors and warnings of the console, dialogs, and requests for anything but the file itself.
    pub fn complaints(&mut self) -> Vec<String> {
        let odd = |e: &Value| -> Option<String> {
            let p = &e["params"];
            match e["method"].as_str()? {
                "Runtime.exceptionThrown" | "Page.javascriptDialogOpening" => Some(p.to_string()),
                "Runtime.consoleAPICalled" => Some(p.to_string()),
                "Log.entryAdded" => Some(p["entry"].to_string()),
                "Network.requestWillBeSent" => {
                    let url = p["request"]["url"].as_str()?;
                    let own = ["file:", "data:", "blob:", "about:"]
                        .iter()
                        .any(|s| url.starts_with(s));
                    (!own).then(|| url.to_owned())
                }
                _ => None,
            }
        };
        self.events.iter().filter_map(odd).collect()
    }

    /// The number of local files that the page requested.
    pub fn files(&self) -> usize {
        let asked = self
            .events
            .iter()
            .filter(|e| e["method"] == "Network.requestWillBeSent");
        asked
            .filter(|e| {
                e["params"]["request"]["url"]
                    .as_str()
                    .is_some_and(|u| u.starts_with("file:"))
            })
            .count()
    }
}
