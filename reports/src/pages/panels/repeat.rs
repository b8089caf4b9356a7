//! The panel with the commands that repeat the run, and the versions of the software involved.

use askama::Template;

use super::Panel;
use crate::ReportError;
use crate::read::Run;

pub(crate) const PANEL: Panel = Panel {
    id: "repeat",
    title: "Repeat this run",
    open: false,
    body,
};

#[derive(Template)]
#[template(
    ext = "html",
    source = r##"
{% if !command.is_empty() %}<p>To repeat the run:</p><pre class="command">{{ command }}</pre>{% endif %}
<p>To check the run and write its report again, on any machine, run these commands in its folder:</p>
<pre class="command">fencepost check .
fencepost report .</pre>
<p class="small">The seed fixes the schedule of the load and the faults, but not the service's timing.</p>
{% if !facts.is_empty() %}<table class="facts"><caption>Versions</caption><tbody>
{% for (name, value) in facts %}<tr><th scope="row">{{ name }}</th><td>{{ value }}</td></tr>
{% endfor %}</tbody></table>{% endif %}
"##
)]
struct Body {
    command: String,
    facts: Vec<(String, String)>,
}

fn body(run: &Run) -> Result<Option<String>, ReportError> {
    let mut facts: Vec<_> = run
        .properties()
        .map(|(name, value)| (name.replace(['.', '_'], " "), value))
        .collect();
    if !run.facts.started.is_empty() {
        facts.push(("started".into(), run.facts.started.clone()));
        facts.push(("status".into(), run.facts.status.to_string()));
    }
    let machines = run.facts.machines.iter().enumerate();
    facts.extend(machines.map(|(n, machine)| (format!("engine:{n}"), machine.to_string())));
    facts.extend(run.facts.versions.clone());
    let command = run.command().unwrap_or_default();
    Ok(Some(Body { command, facts }.render()?))
}
