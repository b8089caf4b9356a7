//! The "Scenario" panel of `report.html`. It shows the scenario that the run used as TOML, with all
//! settings, including the defaults.

use askama::Template;
use serde_json::Value;

use super::Panel;
use crate::ReportError;
use crate::read::Run;

pub(crate) const PANEL: Panel = Panel {
    id: "scenario",
    title: "Scenario",
    open: false,
    body,
};

const MAX_TEXT: usize = 60_000;

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
{% if !about.is_empty() %}<p>{{ about }}</p>{% endif %}
<details open><summary>All settings, including defaults</summary><pre>{{ text }}</pre></details>
{% if cut %}<p class="small">This text is truncated. The full scenario is in <code>run.json</code>.</p>{% endif %}
"##
)]
struct Body {
    about: String,
    text: String,
    cut: bool,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let scenario = &run.scenario;
    if scenario.is_null() {
        return Ok(None);
    }
    let whole = toml::to_string_pretty(&known(scenario)).unwrap_or_else(|_| scenario.to_string());
    let text: String = whole.chars().take(MAX_TEXT).collect();
    let about = ["about", "description", "title"];
    let about = about.iter().find_map(|name| scenario.get(name)?.as_str());
    let body = Body {
        about: about.unwrap_or("").to_string(),
        cut: text.len() < whole.len(),
        text,
    };
    Ok(Some(body.render()?))
}

/// Removes null values, which TOML cannot express.
fn known(value: &Value) -> Value {
    match value {
        Value::Object(members) => {
            let known = members.iter().filter(|(_, v)| !v.is_null());
            known
                .map(|(name, v)| (name.clone(), self::known(v)))
                .collect()
        }
        Value::Array(items) => items.iter().filter(|v| !v.is_null()).map(known).collect(),
        other => other.clone(),
    }
}
