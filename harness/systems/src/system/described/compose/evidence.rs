//! Collects what a project says about one service: its image, variables and command, and the
//! scripts and configuration files that the command reads. It starts nothing, and knows no product.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde_json::Value;
use walkdir::WalkDir;

use super::config::{Config, Service};
use crate::host::project::Source;

/// The limits for one mount: how many entries are considered, and the size of a file that is read.
const MOST_ENTRIES: usize = 200;
const LARGEST_FILE: u64 = 256 << 10;
/// The places from which images read their configuration without being told to.
const READ_BY_IMAGES: [&str; 5] = [
    "/conf/zoo.cfg",
    "/consul/config",
    "/opt/bitnami",
    "/bitnami/consul/conf",
    "/redis-stack.conf",
];
/// The words after which a shell expects a program.
const BEFORE_PROGRAM: [&str; 10] = [
    "&&", "||", "|", "&", "exec", "then", "else", "do", "until", "--",
];

#[derive(Default)]
pub(super) struct Evidence {
    /// The image without its tag, or the base image of a build, such as `bitnami/redis`.
    pub image: String,
    env: BTreeMap<String, String>,
    /// The words of the configuration files, and then those of the command.
    words: Vec<String>,
    /// The file names of the programs that the command and its scripts start.
    pub programs: Vec<String>,
    /// Whether something may set the service up differently: a script, or a file that was not
    /// read.
    pub is_doubtful: bool,
    /// The project's files by their path in the container.
    files: BTreeMap<PathBuf, PathBuf>,
}

impl Evidence {
    pub(super) fn of(config: &Config, service: &Service) -> Evidence {
        let mut evidence = Evidence {
            image: without_tag(service.image.as_deref().unwrap_or_default()),
            ..Evidence::default()
        };
        let (mut entrypoint, mut command) = (Vec::new(), Vec::new());
        if let Some(build) = &service.build {
            (entrypoint, command) = evidence.read_dockerfile(config, build);
        }
        if let Some(own) = &service.entrypoint {
            (entrypoint, command) = (own.clone(), Vec::new());
        }
        let variables = service.environment.clone().into_iter();
        evidence
            .env
            .extend(variables.filter_map(|(name, value)| Some((name, value?))));
        for volume in config.volumes(service).unwrap_or_default() {
            if let Source::Bind(path) = &volume.source {
                evidence.add_files(config, path, Path::new(&volume.target));
            }
        }

        // An entrypoint script usually ends by starting the command.
        evidence.add_command(&entrypoint, true);
        let has_shell_flag = entrypoint.last().is_some_and(|word| is_shell_flag(word));
        match service.command.as_ref().unwrap_or(&command).as_slice() {
            [script, ..] if has_shell_flag => evidence.add_text(script, true),
            words => evidence.add_command(words, true),
        }
        for (name, value) in evidence.env.clone() {
            if is_read_as_arguments(&name, &evidence.image) {
                evidence.add_text(&value, false);
            }
        }
        evidence.read_files();
        evidence
    }

    /// Reads the last stage of a Dockerfile, and returns its entrypoint and its command.
    fn read_dockerfile(&mut self, config: &Config, build: &Value) -> (Vec<String>, Vec<String>) {
        let context = Path::new(build["context"].as_str().unwrap_or_default());
        let file = context.join(build["dockerfile"].as_str().unwrap_or("Dockerfile"));
        let inline = build["dockerfile_inline"].as_str().map(String::from);
        let text = inline.or_else(|| read(&file).filter(|_| config.contains(&file)));
        self.is_doubtful |= text.is_none();
        let text = text
            .unwrap_or_default()
            .replace("\\\r\n", " ")
            .replace("\\\n", " ");

        let (mut entrypoint, mut command) = (Vec::new(), Vec::new());
        for (instruction, rest) in text.lines().filter_map(|line| line.trim().split_once(' ')) {
            let listed = serde_json::from_str::<Vec<String>>(rest).ok();
            let as_command = listed
                .clone()
                .unwrap_or(vec!["sh".into(), "-c".into(), rest.into()]);
            let mut words = listed.unwrap_or_else(|| split(&self.expand(rest)));
            words.retain(|word| !word.starts_with("--"));
            match (instruction.to_uppercase().as_str(), words.as_slice()) {
                ("FROM", [image, ..]) => {
                    (self.image, entrypoint, command) =
                        (without_tag(image), Vec::new(), Vec::new());
                }
                ("ENV", [name, value]) if !name.contains('=') => {
                    self.env.insert(name.clone(), value.clone());
                }
                ("ENV" | "ARG", pairs) => {
                    let pairs = pairs.iter().filter_map(|pair| pair.split_once('='));
                    self.env
                        .extend(pairs.map(|(name, value)| (name.into(), value.into())));
                }
                ("COPY" | "ADD", [sources @ .., target]) => {
                    for source in sources.iter().map(|source| context.join(source)) {
                        let is_into_folder = source.is_file() && target.ends_with(['/', '.']);
                        let name = source.file_name().filter(|_| is_into_folder);
                        let mut target = PathBuf::from(target);
                        target.extend(name);
                        self.add_files(config, &source, &target);
                    }
                }
                ("RUN", _) => self.add_text(rest, false),
                ("ENTRYPOINT", _) => entrypoint = as_command,
                ("CMD", _) => command = as_command,
                _ => {}
            }
        }
        (entrypoint, command)
    }

    /// Notes the files below `source`, which the container has at `target`.
    fn add_files(&mut self, config: &Config, source: &Path, target: &Path) {
        if !config.contains(source) {
            return;
        }
        let entries = WalkDir::new(source)
            .max_depth(3)
            .into_iter()
            .take(MOST_ENTRIES);
        for entry in entries
            .flatten()
            .filter(|entry| entry.file_type().is_file())
        {
            let mut inside = target.to_path_buf();
            inside.extend(entry.path().strip_prefix(source).unwrap_or(Path::new("")));
            self.files.insert(inside, entry.into_path());
        }
    }

    /// Adds the files that are named so far, those that these name, and those that images read.
    fn read_files(&mut self) {
        let command = self.words.clone();
        let mut unread = self.files.clone();
        let mut next = 0;
        while let Some(word) = self.words.get(next).cloned() {
            next += 1;
            let path = Path::new(word.rsplit('=').next().unwrap_or_default());
            let extension = path.extension().unwrap_or_default();
            let is_script = extension == "sh";
            let is_configuration = ["conf", "cfg", "json", "hcl", "yml", "yaml", "properties"]
                .iter()
                .any(|usual| extension == *usual);
            if !is_script && !is_configuration && !self.files.contains_key(path) {
                continue;
            }

            // A script may have copied the file to another folder.
            let has_name = |inside: &&PathBuf| inside.file_name() == path.file_name();
            let exact = self.files.get_key_value(path).map(|(inside, _)| inside);
            let inside = exact.or_else(|| self.files.keys().find(has_name)).cloned();
            self.is_doubtful |= is_script || inside.is_none();
            if let Some(text) = inside.and_then(|inside| read(&unread.remove(&inside)?)) {
                let is_script = is_script || text.starts_with("#!");
                self.is_doubtful |= is_script;
                self.add_text(&text, is_script);
            }
        }

        let folders = Vec::from_iter(self.values("config-dir").map(String::from));
        for (inside, path) in unread {
            let mut places = READ_BY_IMAGES
                .into_iter()
                .chain(folders.iter().map(String::as_str));
            if places.any(|place| inside.starts_with(place)) {
                self.add_text(&read(&path).unwrap_or_default(), false);
            }
        }
        // The command line overrides the files.
        self.words.rotate_left(command.len());
    }

    fn add_text(&mut self, text: &str, is_script: bool) {
        let text = text.replace("\\\n", " ").replace("\\n", "\n");
        for line in text
            .lines()
            .filter(|line| !line.trim_start().starts_with('#'))
        {
            self.add_command(&split(&self.expand(line)), is_script);
        }
    }

    fn add_command(&mut self, words: &[String], is_run: bool) {
        let mut previous = "exec";
        for word in words {
            let is_program =
                is_run && (BEFORE_PROGRAM.contains(&previous) || previous.ends_with(';'));
            let is_quoted_text = word.contains(char::is_whitespace) && words.len() > 1;
            if previous.ends_with("requirepass") {
                self.words.push(word.clone());
            } else if is_quoted_text || (is_run && is_shell_flag(previous) && words.len() > 1) {
                self.add_text(word, is_run && is_shell_flag(previous));
            } else {
                let plain = word.trim_end_matches(';');
                self.words
                    .extend(plain.split_whitespace().map(String::from));
                if is_program && !plain.starts_with('-') {
                    self.programs
                        .extend(plain.rsplit('/').next().map(String::from));
                }
            }
            previous = word;
        }
    }

    /// Fills in `$NAME`, `${NAME}` and `${NAME:-default}`. An unknown variable stays as it is.
    fn expand(&self, text: &str) -> String {
        let mut parts = text.split('$');
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let braced = part
                .strip_prefix('{')
                .and_then(|inner| inner.split_once('}'));
            let end = part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_');
            let (variable, rest) = braced.unwrap_or(part.split_at(end.unwrap_or(part.len())));
            let (name, default) = match variable.split_once(":-") {
                Some((name, default)) => (name, Some(default)),
                None => (variable, None),
            };
            match self.env.get(name).map(String::as_str).or(default) {
                Some(value) => expanded.extend([value, rest]),
                None => expanded.extend(["$", part]),
            }
        }
        expanded
    }

    /// The first of these variables that is set, directly or through `NAME_FILE`.
    pub(super) fn variable(&self, names: &[&str]) -> Option<String> {
        names.iter().find_map(|name| {
            let in_file = || {
                read(
                    self.files
                        .get(Path::new(self.env.get(&format!("{name}_FILE"))?))?,
                )
            };
            let value = self
                .env
                .get(*name)
                .cloned()
                .or_else(|| Some(in_file()?.trim_end().into()));
            value.filter(|value| !value.is_empty())
        })
    }

    /// The values of `--name value`, `--name=value`, `name value` and `name: value`, in order.
    fn values<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        self.words.iter().enumerate().filter_map(move |(at, word)| {
            let word = word.trim_start_matches('-');
            let (key, value) = word
                .split_once('=')
                .unwrap_or((word.trim_end_matches(':'), ""));
            let mut following = self.words[at + 1..].iter().map(String::as_str);
            let value = Some(value).filter(|value| !value.is_empty());
            key.eq_ignore_ascii_case(name)
                .then(|| value.or_else(|| following.find(|word| *word != "=")))?
        })
    }

    /// The last value of a setting, unless it depends on an unknown variable or is the start of
    /// another option.
    pub(super) fn setting<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        let known = self
            .values(name)
            .filter(|value| !value.starts_with('$') && !value.starts_with("--"));
        known.filter_map(|value| value.parse().ok()).last()
    }

    /// The words that follow the first occurrence of these two words.
    pub(super) fn after(&self, pair: [&str; 2]) -> &[String] {
        let position = self.words.windows(2).position(|words| {
            let first = words[0].trim_start_matches('-');
            first.eq_ignore_ascii_case(pair[0]) && words[1] == pair[1]
        });
        position.map_or(&[], |position| &self.words[position + 2..])
    }

    /// The last value of a field in JSON or HCL, however that is spaced.
    pub(super) fn field<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        let parts = self
            .words
            .iter()
            .flat_map(|word| word.split(['{', '}', '[', ']', ',', ':', '=', '"']));
        let parts = Vec::from_iter(parts.filter(|part| !part.is_empty()));
        let mut pairs = parts.windows(2).rev().filter(|pair| pair[0] == name);
        pairs.find_map(|pair| pair[1].parse().ok())
    }

    pub(super) fn has_word(&self, word: &str) -> bool {
        self.words.iter().any(|own| own == word)
    }

    /// Whether a word or a variable contains this text.
    pub(super) fn mentions(&self, text: &str) -> bool {
        self.words
            .iter()
            .chain(self.env.values())
            .any(|word| word.contains(text))
    }

    pub(super) fn runs(&self, programs: &[&str]) -> bool {
        self.programs
            .iter()
            .any(|own| programs.contains(&own.as_str()))
    }
}

/// Whether an image adds the value of this variable to its server's settings.
fn is_read_as_arguments(variable: &str, image: &str) -> bool {
    // Many projects copy this variable to the official image, which ignores it.
    if variable == "REDIS_ARGS" {
        return image.contains("redis-stack");
    }
    let endings = ["_ARGS", "_EXTRA_FLAGS", "_LOCAL_CONFIG", "_CFG_EXTRA"];
    endings.iter().any(|end| variable.ends_with(end))
}

/// Whether a word is `-c`, alone or with other flags of a shell.
fn is_shell_flag(word: &str) -> bool {
    let flags = word.strip_prefix('-').unwrap_or_default();
    flags.contains('c') && flags.chars().all(|flag| "celux".contains(flag))
}

/// Splits a line as a shell would. A quote may also continue on the next line.
fn split(line: &str) -> Vec<String> {
    let unquoted = |word: &str| word.trim_matches(['"', '\'']).to_owned();
    shlex::split(line).unwrap_or_else(|| line.split_whitespace().map(unquoted).collect())
}

fn without_tag(image: &str) -> String {
    let image = image.split('@').next().unwrap_or_default();
    match image.rsplit_once(':') {
        Some((name, tag)) if !tag.contains('/') => name.to_lowercase(),
        _ => image.to_lowercase(),
    }
}

fn read(path: &Path) -> Option<String> {
    path.metadata()
        .ok()
        .filter(|file| file.is_file() && file.len() <= LARGEST_FILE)?;
    std::fs::read_to_string(path).ok()
}
