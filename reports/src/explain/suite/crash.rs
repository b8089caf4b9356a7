//! Picks the stack frames that show where the client under test crashed, from the end of its log.

use std::path::Path;

use fencepost_history::{printable, saved, without_colours};

/// The most frames that a finding shows.
const FRAMES: usize = 4;

/// Parts of the frames that belong to a language's runtime or to a kit.
const FOREIGN: [&str; 9] = [
    "node:",
    "<anonymous>)",
    "fencepost.cjs",
    "fencepost_worker/",
    "/fencepost.go",
    "Fencepost.java",
    "java.base/",
    "/src/runtime/",
    "File \"<",
];

/// The innermost frames of the crash in the folder of a case, apart from those of the runtime.
pub(super) fn frames(case: &Path) -> Vec<String> {
    let log = saved::read(&case.join("logs/worker-0.log")).unwrap_or_default();
    let log = without_colours(String::from_utf8_lossy(&log));
    let frames = last_stack(&log).into_iter();
    frames.map(|frame| printable(frame).into()).collect()
}

/// Whether the line names a place in the code, as Python, Node, Java, Rust and Go print it.
fn is_place(line: &str) -> bool {
    let text = line.trim_start();
    let has_form = text.starts_with("File \"") || text.starts_with("at ") || text.contains(".go:");
    has_form && text.len() < line.len()
}

fn last_stack(log: &str) -> Vec<&str> {
    let lines: Vec<&str> = log.lines().collect();
    let Some(end) = lines.iter().rposition(|line| is_place(line)) else {
        return Vec::new();
    };

    // Go puts a function's name, without an indent, before each place.
    let is_between_places =
        |pair: &[&str]| pair[0].starts_with([' ', '\t']) || pair[1].contains(".go:");
    let length = lines[..=end].windows(2).rev();
    let length = length.take_while(|pair| is_between_places(pair)).count();
    let stack = lines[end - length..=end]
        .iter()
        .filter(|line| is_place(line));
    let mut frames: Vec<&str> = stack.map(|line| line.trim()).collect();

    // Only Python prints the innermost frame last.
    if lines[end].contains("File \"") {
        frames.reverse();
    }
    frames.retain(|frame| {
        let is_standard = frame.contains("/lib/python") && !frame.contains("-packages/");
        !is_standard && !FOREIGN.iter().any(|part| frame.contains(part))
    });
    frames.truncate(FRAMES);
    frames
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_librarys_innermost_frame_comes_first() {
        let node = "Error: old\n    at old (/app/old.js:1:1)\nError: closed\n    \
            at emit (node:events:5:1)\n    at renew (/app/lock.js:7:3)\n    at main (/app/a.js:2:1)\n";
        let frames = ["at renew (/app/lock.js:7:3)", "at main (/app/a.js:2:1)"];
        assert_eq!(last_stack(node), frames);

        let python = "Traceback:\n  File \"a.py\", line 2\n    f()\n  File \"lock.py\", line 7\n    \
            g()\n  File \"/usr/lib/python3/socket.py\", line 9\nOSError: closed\n";
        let frames = ["File \"lock.py\", line 7", "File \"a.py\", line 2"];
        assert_eq!(last_stack(python), frames);

        let go =
            "panic: nil\n\ngoroutine 9:\nlock.renew()\n\t/app/lock.go:7\nmain.f()\n\t/app/a.go:2\n";
        assert_eq!(last_stack(go), ["/app/lock.go:7", "/app/a.go:2"]);
        assert!(last_stack("killed\n").is_empty());
    }
}
