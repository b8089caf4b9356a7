//! Validates a `junit.xml` against the rules of Jenkins' schema (xunit plugin, junit-10.xsd),
//! because Jenkins rejects a file that breaks one. It also checks that the totals are right and
//! that case names are unique.

use std::collections::BTreeSet;

use quick_xml::Reader;
use quick_xml::events::{BytesStart, Event};

type Names = &'static [&'static str];

/// Each element with its allowed parents, its required attributes and its optional ones.
const RULES: [(&str, Names, Names, Names); 9] = [
    (
        "testsuites",
        &[""],
        &[],
        &["name", "time", "tests", "failures", "errors"],
    ),
    (
        "testsuite",
        &["testsuites"],
        &["name", "tests", "failures", "errors"],
        &["time", "skipped", "timestamp", "hostname", "id", "package"],
    ),
    ("properties", &["testsuite"], &[], &[]),
    ("property", &["properties"], &["name", "value"], &[]),
    (
        "testcase",
        &["testsuite"],
        &["name"],
        &["time", "classname"],
    ),
    ("skipped", &["testcase"], &[], &["type", "message"]),
    ("failure", &["testcase"], &[], &["type", "message"]),
    ("error", &["testcase"], &[], &["type", "message"]),
    ("system-out", &["testcase", "testsuite"], &[], &[]),
];

type Attributes = Vec<(String, String)>;

fn attributes(tag: &BytesStart) -> Attributes {
    let one = |a: quick_xml::events::attributes::Attribute| {
        (a.key.as_ref().to_owned(), a.value.into_owned())
    };
    tag.attributes().map(|a| one(a.unwrap())).collect()
}

fn value(of: &Attributes, name: &str) -> String {
    let found = of.iter().find(|(key, _)| key == name);
    found
        .unwrap_or_else(|| panic!("no {name} in {of:?}"))
        .1
        .clone()
}

/// A suite, and how many cases, failures, errors and skipped ones were found in it.
struct Suite(Attributes, [usize; 4]);

impl Suite {
    fn adds_up(&self) {
        for (name, n) in ["tests", "failures", "errors", "skipped"]
            .iter()
            .zip(self.1)
        {
            assert_eq!(
                value(&self.0, name),
                n.to_string(),
                "{name} of {:?}",
                self.0
            );
        }
    }
}

/// Panics if the file is invalid, and otherwise returns its number of suites.
pub fn valid(text: &str) -> usize {
    let mut reader = Reader::from_str(text);
    let mut open = vec![String::new()];
    let mut suites: Vec<Suite> = Vec::new();
    let mut cases = BTreeSet::new();
    loop {
        let event = reader.read_event().unwrap();
        let (tag, empty) = match &event {
            Event::Start(tag) => (tag, false),
            Event::Empty(tag) => (tag, true),
            Event::End(_) => {
                open.pop();
                continue;
            }
            Event::Eof => break,
            _ => continue,
        };
        let name = tag.name().as_ref().to_owned();
        let has = attributes(tag);
        let (_, within, must, may) = RULES
            .iter()
            .find(|(known, ..)| *known == name)
            .unwrap_or_else(|| panic!("<{name}> is not allowed"));
        let parent = open.last().unwrap().as_str();
        assert!(within.contains(&parent), "<{name}> in <{parent}>");
        for key in *must {
            value(&has, key);
        }
        for (key, _) in &has {
            let known = must.contains(&key.as_str()) || may.contains(&key.as_str());
            assert!(known, "{key} is no attribute of <{name}>");
        }
        match (name.as_str(), suites.last_mut()) {
            ("testsuite", _) => suites.push(Suite(has, [0; 4])),
            ("testcase", Some(suite)) => {
                suite.1[0] += 1;
                let case = (value(&has, "classname"), value(&has, "name"));
                assert!(cases.insert(case.clone()), "{case:?} is there twice");
            }
            ("failure", Some(suite)) => suite.1[1] += 1,
            ("error", Some(suite)) => suite.1[2] += 1,
            ("skipped", Some(suite)) => suite.1[3] += 1,
            _ => {}
        }
        if !empty {
            open.push(name);
        }
    }
    assert_eq!(open, [""], "not closed");
    suites.iter().for_each(Suite::adds_up);
    suites.len()
}
