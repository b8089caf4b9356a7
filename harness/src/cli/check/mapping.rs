//! The options that tell `fencepost check` how to turn the lines of a log into events, such as
//! `--fields` and `--pattern`. A set of these options is a mapping. It can be saved as a TOML file
//! and loaded with `--mapping`, and the mappings for some lock libraries are built in.

use std::ops::ControlFlow;
use std::path::Path;

use fencepost_findings::file::write_whole;
use fencepost_history::Shape;
use fencepost_history::import::{Input, Settings, Zone, lock_lines};
use fencepost_systems::{outputs, refusal};
use regex_lite::Regex;
use serde::{Deserialize, Serialize};

const HEADING: &str =
    "# How `fencepost check --mapping` reads a log. Each key is an option of that command.\n";

/// The name and text of each mapping file that is built in.
const BUILT_IN: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/mappings.rs"));
/// After this many log lines about locks, the search for a matching built-in mapping gives up.
const MOST_SEARCHED: usize = 2000;

#[derive(Clone, Default, clap::Args, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct Mapping {
    /// Read a history that uses other field names; may be repeated
    ///
    /// For events, write a mapping such as process=client,time=meta.ts,f=op. If each record is a
    /// whole operation, write call=start,return=end,output=result. If each is a whole hold of a
    /// lock, write start=from,end=to. Event types can be renamed too, such as ok=success.
    #[arg(long, value_name = "OURS=THEIRS,…")]
    fields: Vec<String>,
    /// A regular expression whose named groups are the fields of a line or of its message, such as
    /// 'lock (?<key>\S+)'; may be repeated
    #[arg(long, value_name = "REGEX")]
    pattern: Vec<String>,
    /// Rename an operation, such as get=read, or give a message its meaning; may be repeated
    #[arg(long, value_name = "OLD=NEW")]
    map: Vec<String>,
    /// Skip and count the operations with this name; may be repeated
    #[arg(long, value_name = "NAME")]
    ignore: Vec<String>,
    /// The strftime format of the timestamps, or the order of a date such as 02/03/2026: dmy, mdy
    /// or ymd
    #[arg(long, value_name = "FORMAT")]
    time_format: Option<String>,
    /// The unit of times that are plain numbers: s, ms, us or ns
    #[arg(long, value_name = "UNIT")]
    time_unit: Option<String>,
    /// The zone of timestamps that have none, such as UTC or +02:00, or the offset of a named
    /// zone, such as IST=+05:30; may be repeated
    #[arg(long, value_name = "OFFSET", allow_hyphen_values = true)]
    time_zone: Vec<String>,
}

/// The messages and patterns by which the log lines of a built-in mapping are recognised.
struct Wording {
    name: &'static str,
    map: Vec<String>,
    regexes: Vec<Regex>,
}

impl Wording {
    fn of(&(name, text): &(&'static str, &str)) -> Option<Wording> {
        let Mapping { map, pattern, .. } = toml::from_str(text).ok()?;
        let regexes = pattern.iter().flat_map(|text| Regex::new(text)).collect();
        Some(Wording { name, map, regexes })
    }

    /// Whether this mapping recognises the line. The messages of `map` are looked for first,
    /// because regular expressions are slow.
    fn has(&self, line: &str) -> bool {
        let mut messages = self.map.iter().filter_map(|pair| pair.rsplit_once('='));
        messages.any(|(message, _)| line.contains(message))
            && self.regexes.iter().any(|regex| regex.is_match(line))
    }
}

impl Mapping {
    /// Picks the built-in mapping for these logs, unless the user's options map the messages. A
    /// mapping skips unmatched lines, so it must match every grant and release.
    pub(super) fn built_in_for(
        &self,
        inputs: &[Input],
        settings: &Settings,
    ) -> Option<&'static str> {
        if !(self.pattern.is_empty() && self.map.is_empty() && self.ignore.is_empty()) {
            return None;
        }
        let libraries: Vec<Wording> = BUILT_IN.iter().filter_map(Wording::of).collect();
        let (mut found, mut has_others) = (None, false);
        for input in inputs {
            let mut searched = 0;
            lock_lines(input, settings, |line, reports_hold| {
                if found.is_none() || reports_hold {
                    let name = libraries.iter().find(|l| l.has(line)).map(|l| l.name);
                    found = found.or(name);
                    has_others |= reports_hold && (name.is_none() || name != found);
                }
                searched += 1;
                if searched > MOST_SEARCHED && (found.is_none() || has_others) {
                    return ControlFlow::Break(());
                }
                ControlFlow::Continue(())
            });
        }
        if let (Some(name), true) = (found, has_others) {
            eprintln!(
                "note: the logs have lines of {name} and of other locks: to check only the first, use --mapping {name}"
            );
            return None;
        }
        found
    }

    /// Loads a mapping file or a built-in mapping, and overrides its options with those of `self`.
    pub(super) fn over_file(&self, path: &Path, may_be_file: bool) -> Result<Mapping, String> {
        let text = match BUILT_IN.iter().find(|(name, _)| path == Path::new(name)) {
            Some((_, text)) if !(may_be_file && path.is_file()) => text.to_string(),
            _ => refusal::load(path).map_err(|e| format!("cannot read {}: {e}", path.display()))?,
        };
        let mut saved: Mapping =
            refusal::read(&path.display().to_string(), &text).map_err(|e| e.to_string())?;
        let role = |pair: &str| pair.split('=').next().map(String::from);
        let given: Vec<_> = self
            .fields
            .iter()
            .flat_map(|pairs| pairs.split(',').map(role))
            .collect();
        saved.fields.retain(|pair| !given.contains(&role(pair)));
        Ok(Mapping {
            fields: [&self.fields[..], &saved.fields].concat(),
            pattern: [&saved.pattern[..], &self.pattern].concat(),
            map: [&self.map[..], &saved.map].concat(),
            ignore: [&self.ignore[..], &saved.ignore].concat(),
            time_format: self.time_format.clone().or(saved.time_format),
            time_unit: self.time_unit.clone().or(saved.time_unit),
            time_zone: [&saved.time_zone[..], &self.time_zone].concat(),
        })
    }

    pub(super) fn settings(&self) -> Result<Settings, String> {
        let invalid = |option: &str, text: &str, why: &dyn std::fmt::Display| {
            format!("invalid value '{text}' for --{option}: {why}")
        };
        let mut settings = Settings::default();
        for text in &self.fields {
            let shape: Shape = text.parse().map_err(|e| invalid("fields", text, &e))?;
            settings.reading.shape.0.extend(shape.0);
        }
        for text in &self.map {
            let pair = text
                .rsplit_once('=')
                .filter(|(from, to)| !from.is_empty() && !to.is_empty());
            let (from, to) = pair.ok_or_else(|| invalid("map", text, &"write it as get=read"))?;
            settings.map.push((from.into(), to.into()));
        }
        for text in &self.time_zone {
            let (name, offset) = text.rsplit_once('=').unwrap_or(("", text));
            let zone: Zone = offset.parse().map_err(|e| invalid("time-zone", text, &e))?;
            match name {
                "" => settings.time_zone = Some(zone),
                _ => settings.zone_names.insert(0, (name.into(), zone)),
            }
        }
        if let Some(text) = &self.time_unit {
            settings.time_unit = Some(text.parse().map_err(|e| invalid("time-unit", text, &e))?);
        }
        settings.ignore.clone_from(&self.ignore);
        settings.patterns.clone_from(&self.pattern);
        settings.time_format.clone_from(&self.time_format);
        Ok(settings)
    }

    /// Writes these options and the fields that were inferred to a new file.
    pub(super) fn save(&self, inferred: &[(String, String)], path: &Path) -> Result<(), String> {
        let mut fields: Vec<String> = inferred
            .iter()
            .map(|(ours, theirs)| format!("{ours}={theirs}"))
            .collect();
        for given in self.fields.iter().flat_map(|pairs| pairs.split(',')) {
            fields.extend((!fields.iter().any(|pair| pair == given)).then(|| given.to_owned()));
        }
        let text = toml::to_string_pretty(&Mapping {
            fields,
            ..self.clone()
        })
        .map_err(|e| e.to_string())?;
        outputs::check_absent(path).map_err(|_| {
            format!(
                "{} already exists; move it, or name another file",
                path.display()
            )
        })?;
        write_whole(path, format!("{HEADING}{text}"))
            .map_err(|e| format!("cannot write {}: {e}", path.display()))
    }
}
