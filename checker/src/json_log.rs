//! Rewrites a record of a JSON log as its message, followed by its other fields.

use serde_json::{Deserializer, Value};

const MESSAGE: [&str; 2] = ["msg", "message"];
const TIME: [&str; 4] = ["ts", "timestamp", "time", "t"];

/// The record without its time and caller, or `None` if the line is not a record with a message.
pub fn readable(line: &str) -> Option<String> {
    let mut rest = line.trim().strip_prefix('{')?;
    let mut fields = Vec::new();
    // A trace keeps only the start of a long line, so the record may end anywhere.
    while let Some((Value::String(name), after)) = first_value(rest) {
        let text = after.strip_prefix(':').unwrap_or(after).trim_start();
        let cut_short = || (text.trim_start_matches('"').into(), "");
        let (value, after) = first_value(text).unwrap_or_else(cut_short);
        fields.push((name.trim_start_matches('@').to_owned(), value));
        rest = after.strip_prefix(',').unwrap_or(after);
    }
    let mut take = |name: &str| {
        let position = fields.iter().position(|(own, _)| own == name)?;
        Some(fields.remove(position).1)
    };
    let message = MESSAGE.into_iter().find_map(&mut take)?;
    TIME.into_iter().find_map(&mut take);
    take("caller");
    let mut parts = vec![message.as_str()?.trim_end().to_owned()];
    for (name, value) in fields {
        match value.as_str() {
            Some("info" | "INFO") if name == "level" => {}
            Some(word) if !word.contains(' ') => parts.push(format!("{name}={word}")),
            _ => parts.push(format!("{name}={value}")),
        }
    }
    parts.push(rest.strip_prefix('}').unwrap_or("…").trim().into());
    Some(parts.join(" ").trim_end().into())
}

/// The JSON value at the start of `text`, and the text after it.
fn first_value(text: &str) -> Option<(Value, &str)> {
    let mut values = Deserializer::from_str(text).into_iter();
    let value = values.next()?.ok()?;
    Some((value, text[values.byte_offset()..].trim_start()))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::readable;

    const ETCD: &str = r#"{"level":"warn","ts":"2026-12-17T13:50:16Z","caller":"a/b.go:7","msg":"slow réad","time":"2s","term":3,"error":"no leader"}"#;

    #[test]
    fn the_message_comes_first_and_the_fields_keep_their_order() {
        let wanted = r#"slow réad level=warn time=2s term=3 error="no leader""#;
        assert_eq!(readable(ETCD).unwrap(), wanted);
        let consul =
            r#"{ "@level": "info", "@message": "won", "@timestamp": 1, "by": {"a": 2} } x"#;
        assert_eq!(readable(consul).unwrap(), r#"won by={"a":2} x"#);
    }

    #[test]
    fn a_record_that_is_cut_short_keeps_what_it_has() {
        let message = ETCD.find("réad").unwrap();
        for (end, _) in ETCD.char_indices().skip(message) {
            let text = readable(&ETCD[..end]).unwrap();
            assert!(text.starts_with("slow") && text.ends_with('…'), "{text}");
        }
        assert!(
            readable(&ETCD[..ETCD.len() - 4])
                .unwrap()
                .contains("no lead")
        );
    }

    #[test]
    fn other_lines_are_not_rewritten() {
        for line in ["", "plain", "{1 2}", r#"{"term":3}"#, r#"{"msg":[]}"#] {
            assert_eq!(readable(line), None, "{line}");
        }
    }
}
