//! Tests the report in a real browser: its content, keyboard navigation, links and printing. These
//! opt-in tests need Chromium on `PATH`.

use std::path::Path;

use fencepost_reports::review;
use serde_json::json;

use crate::chromium::Page;
use crate::example::Example;
use crate::true_pictures::Generated;
use crate::{chromium, example};

fn reported(lock: &str) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    Example::kleppmann(lock).write(folder.path());
    fencepost_reports::render(folder.path()).unwrap();
    folder
}

/// Saves a screenshot, if FENCEPOST_PICTURES names a folder.
fn keep(name: &str, png: &[u8]) {
    if let Some(dir) = std::env::var_os("FENCEPOST_PICTURES") {
        std::fs::write(Path::new(&dir).join(name), png).unwrap();
    }
}

#[test]
#[ignore = "needs chromium"]
fn a_report_is_walked_followed_and_printed() {
    let program = chromium::program();
    let folder = reported("L0");
    let mut page = Page::open(program);
    page.size(1280, 800);
    page.go(&folder.path().join("report.html"));

    // The arrow keys move the window over the strip, and Enter describes the next operation.
    page.eval("document.querySelector('.stage').focus()");
    let frame = "document.querySelector('.strip .frame').style.left";
    let before = page.eval(frame);
    page.key("ArrowRight");
    page.until(&format!("{frame} !== {before}"));
    page.key("0");
    page.until("parseFloat(document.querySelector('.strip .frame').style.width) > 90");
    page.key("Enter");
    page.until("document.querySelector('.detail').textContent.includes('acquire')");

    // Following a link to a violation opens its event and scrolls it into view.
    page.eval("document.querySelector('.steps li:last-child a.ev').click()");
    page.until("location.hash.startsWith('#e')");
    let seen = "(() => { const box = document.querySelector(location.hash).getBoundingClientRect(); \
                return box.height > 0 && box.top >= 0 && box.bottom <= innerHeight; })()";
    page.until(seen);

    let back = "getComputedStyle(document.body).backgroundColor";
    page.theme("light");
    let light = page.eval(back);
    page.theme("dark");
    page.until(&format!("{back} !== {light}"));
    page.theme("light");

    // Collapsed sections are not printed.
    page.go(&folder.path().join("report.html"));
    let pdf = page.pdf();
    let pages = String::from_utf8_lossy(&pdf)
        .matches("/Type /Page\n")
        .count();
    assert!((1..=4).contains(&pages), "{pages} pages");

    assert_eq!(page.complaints(), [""; 0]);
    assert_eq!(page.files(), 2, "each visit asks for one file");
}

const DETAIL: &str = "document.querySelector('.detail').textContent";

fn find(page: &mut Page, text: &str, expected: &str) {
    page.eval(&format!(
        "(() => {{ const form = document.querySelector('form.tools'); \
         form.find.value = '{text}'; form.requestSubmit(); }})()"
    ));
    page.until(&format!("{DETAIL}.includes('{expected}')"));
}

#[test]
#[ignore = "needs chromium"]
fn find_leads_to_the_event_and_its_link_stays() {
    let program = chromium::program();
    let folder = reported("L0");
    let mut page = Page::open(program);
    page.size(1280, 800);
    page.go(&folder.path().join("report.html"));

    let band = "document.querySelector('.strip .band').dataset";
    let id = page.eval(&format!("{band}.id"));
    let injection = page.eval(&format!("{band}.events.split(' ')[0]"));
    find(&mut page, injection.as_str().unwrap(), "pause of worker 0");
    find(&mut page, "999999", "does not have event 999999");
    find(
        &mut page,
        &format!("fault {}", id.as_str().unwrap()),
        "pause of",
    );

    find(&mut page, "999999", "does not have event 999999");
    find(&mut page, "pause", "pause of worker 0");

    let step = page.eval("document.querySelector('.steps a.ev').textContent");
    find(&mut page, step.as_str().unwrap(), "acquire by worker 0");

    // The pointer crosses every other operation on its way to the link.
    page.eval(
        "(() => { const stage = document.querySelector('.stage'), box = stage.getBoundingClientRect(); \
         for (let x = box.left; x < box.right; x += 8) for (let y = box.top; y < box.bottom; y += 8) \
         stage.dispatchEvent(new PointerEvent('pointermove', { clientX: x, clientY: y })); \
         stage.focus(); })()",
    );
    page.key("Tab");
    page.until("document.activeElement.textContent === 'Show the event'");
    assert_eq!(page.complaints(), [""; 0]);
}

fn with_several_findings() -> tempfile::TempDir {
    let folder = Generated::with_two_bugs().reported();
    let html = std::fs::read_to_string(folder.path().join("report.html")).unwrap();
    assert!(html.contains("id=\"finding-2\""), "{html}");
    folder
}

#[test]
#[ignore = "needs chromium"]
fn find_links_to_each_event_of_the_table() {
    let mut page = Page::open(chromium::program());
    page.size(1280, 800);
    for folder in [reported("L0"), with_several_findings()] {
        page.go(&folder.path().join("report.html"));

        let ids =
            page.eval("[...document.querySelectorAll('table.events tr[id]')].map((row) => row.id)");
        let ids = ids.as_array().unwrap();
        assert!(ids.len() > 10, "{ids:?}");
        for id in ids.iter().map(|id| id.as_str().unwrap()) {
            find(&mut page, &id[1..], "Show the event");
            page.until(&format!(
                "document.querySelector('.detail a').hash === '#{id}'"
            ));
        }
    }
}

/// Each link within the page must have exactly one target, and nothing may be wider than the
/// screen.
fn assert_whole(page: &mut Page, file: &Path) {
    let bad_links = "[...document.querySelectorAll('a[href^=\"#\"]')] \
        .map((link) => link.getAttribute('href').slice(1)) \
        .filter((id) => document.querySelectorAll(`[id=\"${id}\"]`).length !== 1)";
    let fits = "document.documentElement.scrollWidth <= innerWidth";
    for (width, height) in [(1280, 800), (390, 844)] {
        page.size(width, height);
        page.go(file);
        page.eval("document.querySelectorAll('details').forEach((d) => { d.open = true; })");

        assert_eq!(page.eval(bad_links), json!([]));
        assert_eq!(page.eval(fits), true, "it scrolls sideways at {width}");
    }
    assert_eq!(page.complaints(), [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn each_link_of_several_findings_has_one_target() {
    let folder = with_several_findings();
    let mut page = Page::open(chromium::program());

    assert_whole(&mut page, &folder.path().join("report.html"));
}

/// Saves the file of a batch, in which each service has a run with this median latency.
fn save_loads(file: &Path, medians: &[(&str, f64)]) {
    let row = |(system, median): &(&str, f64)| {
        json!({"run": system, "fault": system, "system": system, "scenario": "healthy",
               "outcome": "as-expected", "acquire_p50_ms": median, "acquire_p99_ms": 4.0 * median,
               "throughput": 90.0, "target_rate": 100.0})
    };
    let rows = Vec::from_iter(medians.iter().map(row));
    let batch = json!({"format": 1, "planned": rows, "rows": rows});
    std::fs::write(file, batch.to_string()).unwrap();
}

const MEDIANS: [(&str, f64); 3] = [("redis", 20.0), ("etcd", 40.0), ("zookeeper", 150.0)];

#[test]
#[ignore = "needs chromium"]
fn matrix_shows_each_latency_beside_its_run() {
    let folder = tempfile::tempdir().unwrap();
    save_loads(&folder.path().join("matrix.json"), &MEDIANS);
    fencepost_reports::render_matrix(folder.path()).unwrap();
    let mut page = Page::open(chromium::program());

    assert_whole(&mut page, &folder.path().join("matrix.html"));
    let links = page.eval(
        "[...document.querySelectorAll('tr')].filter((row) => row.innerText.includes('600 ms')) \
         .flatMap((row) => [...row.querySelectorAll('a')].map((link) => link.getAttribute('href')))",
    );
    let mut links: Vec<String> = serde_json::from_value(links).unwrap();
    links.dedup();
    assert_eq!(links, ["./zookeeper/report.html"]);
}

#[test]
#[ignore = "needs chromium"]
fn bars_of_a_review_grow_with_the_latency() {
    let folder = tempfile::tempdir().unwrap();
    save_loads(&folder.path().join(review::REVIEW_FILE), &MEDIANS);
    review::write(folder.path()).unwrap();
    let mut page = Page::open(chromium::program());

    assert_whole(&mut page, &folder.path().join("review.html"));
    let widths = page.eval(
        "[...document.querySelector('#load .bars').querySelectorAll('b')] \
         .map((bar) => bar.getBoundingClientRect().width)",
    );
    let widths: Vec<f64> = serde_json::from_value(widths).unwrap();
    assert!(
        matches!(widths[..], [redis, etcd, zookeeper] if 0.0 < redis && redis < etcd && etcd < zookeeper),
        "{widths:?}"
    );
}

/// Opens a report in which `edit` has changed the HTML.
fn edited(folder: &Path, edit: impl Fn(&str) -> String) -> Page {
    let report = folder.join("report.html");
    let html = std::fs::read_to_string(&report).unwrap();
    std::fs::write(&report, edit(&html)).unwrap();

    let mut page = Page::open(chromium::program());
    page.size(1280, 800);
    page.go(&report);
    page
}

#[test]
#[ignore = "needs chromium"]
fn the_name_of_a_fault_stands_over_its_band() {
    let band = |from: u32, name: &str| {
        format!(
            "<rect class=\"band\" data-id=\"x\" data-events=\"0\" data-a=\"{from}e6\" \
             data-b=\"{}e6\"><title>{name} of worker 2, briefly</title></rect>",
            from + 400
        )
    };
    let first_band = "<rect class=\"band\" data-id";
    let more = [band(2000, "cut"), band(2450, "kill"), first_band.into()].concat();
    let folder = reported("L0");
    let mut page = edited(folder.path(), |html| html.replacen(first_band, &more, 1));

    page.eval(
        "window.drawn = {}; CanvasRenderingContext2D.prototype.fillText = function (text, x) { \
         drawn[text] = [x, x + this.measureText(text).width]; }; \
         document.querySelector('[data-zoom=\"0\"]').click()",
    );

    // Neither whole name has room beside the other band, which begins just after the tick of 2 s.
    page.until("drawn.cut && drawn.kill && drawn.cut[1] < drawn.kill[0]");
    page.until("Math.abs(drawn.cut[0] - drawn['2 s'][0]) < 20");
}

#[test]
#[ignore = "needs chromium"]
fn a_mark_on_the_strip_leads_to_its_lock() {
    let folder = reported("L0");
    let on_lock = |html: &str| html.replace("data-lock=\"\" style", "data-lock=\"L0\" style");
    let mut page = edited(folder.path(), on_lock);
    let lock = "document.querySelector('form.tools').lock";
    page.eval(&format!(
        "{lock}.value = ''; {lock}.dispatchEvent(new Event('change'))"
    ));

    page.eval(
        "(() => { const box = document.querySelector('.strip .harm').getBoundingClientRect(); \
         const press = new PointerEvent('pointerdown', { clientX: box.left + box.width / 2 }); \
         document.querySelector('.strip').dispatchEvent(press); })()",
    );

    page.until(&format!("{lock}.value === 'L0'"));
}

#[test]
#[ignore = "needs chromium"]
fn an_event_outside_the_table_comes_with_a_command() {
    let program = chromium::program();
    let folder = reported("L0");
    let mut page = Page::open(program);
    page.size(1280, 800);
    page.go(&folder.path().join("report.html"));
    page.eval("document.querySelectorAll('table.events tr').forEach((row) => row.remove())");

    let step = page.eval("document.querySelector('.steps a.ev').textContent");
    find(&mut page, step.as_str().unwrap(), "To show the event, run");

    let command = page.eval("document.querySelector('.detail code').textContent");
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", command.as_str().unwrap()]);
    let printed = shell.current_dir(folder.path()).output().unwrap().stdout;
    let printed = String::from_utf8(printed).unwrap();
    assert_eq!(
        printed.matches("\"acquire\"").count(),
        2,
        "{command}: {printed}"
    );
}

#[test]
#[ignore = "needs chromium"]
fn zooming_keeps_the_violation_in_view() {
    let program = chromium::program();
    let mut histories = (0..).map(Generated::new);
    let folder = histories
        .find(|it| it.double_grants == 1)
        .unwrap()
        .reported();
    let mut page = Page::open(program);
    page.size(1280, 800);
    page.go(&folder.path().join("report.html"));

    let at = page.eval("document.querySelector('.strip .harm').dataset.at / 1e9");
    for _ in 0..6 {
        page.eval("document.querySelector('[data-zoom=\"0.5\"]').click()");
    }
    page.until(&format!(
        "(([from, to]) => from <= {at} && {at} <= to && to - from < 0.5)({DETAIL}.match(/[\\d.]+/g).map(Number))"
    ));
    assert_eq!(page.complaints(), [""; 0]);
}

/// The verdict is on the first screen, and nothing is wider than the screen.
#[test]
#[ignore = "needs chromium"]
fn the_first_screen_decides_on_a_desk_and_on_a_phone() {
    let program = chromium::program();
    let folder = reported("L0");
    let mut page = Page::open(program);
    for (width, height) in [(1280, 800), (390, 844)] {
        page.size(width, height);
        page.go(&folder.path().join("report.html"));
        keep(&format!("report-{width}.png"), &page.picture());
        // A scroll bar takes some of the width.
        let fits = "document.documentElement.scrollWidth <= innerWidth";
        assert_eq!(page.eval(fits), true, "it scrolls sideways");
        for part in ["h1", ".how", ".remedy", ".outcome"] {
            let bottom = page.eval(&format!(
                "document.querySelector('{part}').getBoundingClientRect().bottom"
            ));
            assert!(
                bottom.as_f64().unwrap() <= f64::from(height),
                "{part} ends at {bottom} of {height}"
            );
        }
        // Open everything: still nothing is wider.
        page.eval("document.querySelectorAll('details').forEach((d) => { d.open = true; })");
        assert_eq!(page.eval(fits), true, "opened, it scrolls sideways");

        let is_beside_text = "[...document.querySelectorAll('pre.command')].every((pre) => \
            parseFloat(getComputedStyle(pre).paddingRight) > pre.querySelector('button').offsetWidth)";
        assert_eq!(page.eval(is_beside_text), true, "Copy covers the command");
    }
    assert_eq!(page.complaints(), [""; 0]);
}

/// Hovering over a plot shows the time, the value and the active faults.
#[test]
#[ignore = "needs chromium"]
fn plots_tell_what_is_under_the_pointer() {
    let program = chromium::program();
    let folder = reported("L0");
    let mut page = Page::open(program);
    page.size(1280, 800);
    page.go(&folder.path().join("report.html"));
    let tip = "(() => { document.querySelector('#performance details').open = true; \
               const svg = document.querySelector('#performance svg.plot'); svg.scrollIntoView(); \
               const box = svg.getBoundingClientRect(); \
               svg.dispatchEvent(new PointerEvent('pointermove', { bubbles: true, clientX: box.left + box.width * 0.62, clientY: box.top + 40 })); \
               return svg.closest('.plots').querySelector('.hover').textContent; })()";
    let said = page.eval(tip);
    let said = said.as_str().unwrap();
    assert!(
        said.contains(" s: granted") && said.contains("pause of worker 0"),
        "{said}"
    );
    assert_eq!(page.complaints(), [""; 0]);
}

#[test]
#[ignore = "needs chromium"]
fn hostile_names_run_nothing_and_break_no_layout() {
    let program = chromium::program();
    let name = format!(
        "</script><script>alert(1)</script><img src=x onerror=alert(1)>{}\u{202e}",
        "long".repeat(400)
    );
    let folder = reported(&name);

    // An image's digest has no place for a line break.
    let path = folder.path().join("run.json");
    let run = std::fs::read_to_string(&path).unwrap();
    std::fs::write(path, run.replace("8.0.2", &"63127e42".repeat(8))).unwrap();
    fencepost_reports::render(folder.path()).unwrap();

    let mut page = Page::open(program);
    page.size(390, 844);
    page.go(&folder.path().join("report.html"));
    page.eval("document.querySelectorAll('details').forEach((d) => { d.open = true; })");
    assert_eq!(page.eval("document.documentElement.scrollWidth"), 390);
    assert_eq!(page.complaints(), [""; 0]);
}

/// Prints how long the report of a long run takes to open, and asserts nothing about speed. `cargo
/// test --release -p fencepost-reports --test integration browser:: -- --ignored --nocapture`
#[test]
#[ignore = "takes a minute, and is for measuring"]
fn a_million_events_open() {
    let program = chromium::program();
    let folder = tempfile::tempdir().unwrap();
    example::crowd::write(folder.path(), 1_000_000);
    let begun = std::time::Instant::now();
    fencepost_reports::render(folder.path()).unwrap();
    eprintln!("rendered in {:?}", begun.elapsed());
    let report = folder.path().join("report.html");
    let size = report.metadata().unwrap().len();
    eprintln!("{:.1} MB", size as f64 / 1e6);
    let mut page = Page::open(program);
    page.size(1280, 800);
    for _ in 0..3 {
        page.go(&report);
        let ready = page.eval("performance.getEntriesByName('ready')[0]?.startTime");
        eprintln!("ready after {ready} ms");
    }
    assert!(size < 2_000_000, "{size} bytes");
    assert_eq!(page.complaints(), [""; 0]);
}
