//! Defines [`Path`], the way that an operation takes through a client's code, as far as the proxy
//! can see it: the shapes of its requests, and the classes of their responses.
//!
//! Two executions with the same path need the same cases, so only one of them gets those.

use fencepost_proxy::RequestId;

/// How many words of a response decide its class. The later ones usually quote data.
const TELLING_WORDS: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Step {
    request: RequestId,
    /// The class of its response.
    response: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Path(Vec<Step>);

/// How far a path follows known ones. Each field is the number of a request, or 0 for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Overlap {
    /// The last request up to which a known path has the same requests.
    pub requests: usize,
    /// The last of those before which that path also has the same responses.
    pub responses: usize,
}

impl Path {
    /// The path of these requests, each with the text of its response.
    pub(crate) fn new(exchanges: Vec<(RequestId, Option<&str>)>) -> Path {
        let step = |(request, response): (RequestId, Option<&str>)| Step {
            response: class(&request, response.unwrap_or_default()),
            request,
        };
        Path(Vec::from_iter(exchanges.into_iter().map(step)))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn requests(&self) -> Vec<RequestId> {
        Vec::from_iter(self.0.iter().map(|step| step.request.clone()))
    }

    /// The path with only these of its requests.
    pub(super) fn keeping(&self, requests: &[RequestId]) -> Path {
        let kept = self
            .0
            .iter()
            .filter(|step| requests.contains(&step.request));
        Path(Vec::from_iter(kept.cloned()))
    }

    /// Marks the requests that are missing in a repetition of the operation. Such a request, for
    /// example one that loads a script, cannot be disturbed reliably.
    pub(crate) fn mark_one_time_requests(&mut self, repetition: &Path) {
        let again = repetition.requests();
        // If no request recurred, the repetition shows nothing.
        if self.0.iter().any(|step| again.contains(&step.request)) {
            for step in &mut self.0 {
                step.request.is_one_time = !again.contains(&step.request);
            }
        }
    }

    /// The steps that every execution has, each with its number.
    fn regular_steps(&self) -> impl Iterator<Item = (usize, &Step)> + Clone {
        (1..)
            .zip(&self.0)
            .filter(|(_, step)| !step.request.is_one_time)
    }

    /// Whether the paths differ only in requests that are sent once.
    pub(crate) fn is_like(&self, other: &Path) -> bool {
        let steps = |(_, step)| step;
        (self.regular_steps().map(steps)).eq(other.regular_steps().map(steps))
    }

    pub(super) fn overlap(&self, known: &[&Path]) -> Overlap {
        let mut overlap = Overlap::default();
        for other in known {
            let mut has_same_responses = true;
            for ((number, own), (_, other)) in self.regular_steps().zip(other.regular_steps()) {
                if own.request != other.request {
                    break;
                }

                overlap.requests = overlap.requests.max(number);
                if has_same_responses {
                    overlap.responses = overlap.responses.max(number);
                }
                has_same_responses &= own.response == other.response;
            }
        }
        overlap
    }
}

/// What is left of a response without its data, such as `nil`, `UPDATE 0` or `UPDATE #`.
fn class(request: &RequestId, response: &str) -> String {
    let is_http = request.command.contains(" /");
    if is_http {
        return response.split(' ').next().unwrap_or_default().into();
    }

    // A word with a digit is a number or an id, and a quoted one is a value.
    let is_data =
        |word: &str| word != "0" && word.contains(|c: char| c.is_ascii_digit() || c == '"');
    let words = response.split([' ', '=', ',', '(', ')', '[', ']']);
    let telling = words.filter(|word| !word.is_empty()).take(TELLING_WORDS);
    Vec::from_iter(telling.map(|word| if is_data(word) { "#" } else { word })).join(" ")
}

#[cfg(test)]
impl Path {
    /// The path of commands that may be followed by their responses, as in `GET -> nil`.
    pub(crate) fn of(exchanges: &[&str]) -> Path {
        let mut answered: Vec<(RequestId, Option<&str>)> = Vec::new();
        for exchange in exchanges {
            let (command, response) = exchange.split_once(" -> ").unwrap_or((exchange, "OK"));
            let earlier = answered
                .iter()
                .filter(|(other, _)| other.command == command);
            let request = RequestId {
                command: command.into(),
                signature: command.into(),
                occurrence: earlier.count() + 1,
                has_error_reply: response == "refusable",
                is_one_time: command == "SCRIPT LOAD",
            };
            answered.push((request, Some(response)));
        }
        Path::new(answered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_in_a_response_makes_no_new_path() {
        let is_like = |one, other| Path::of(&[one]).is_like(&Path::of(&[other]));

        assert!(is_like("INCR -> 1", "INCR -> 207"));
        assert!(is_like("GET -> \"abc\"", "GET -> \"def\""));
        assert!(is_like(
            "PUT /lock -> 200 owner=a",
            "PUT /lock -> 200 owner=b"
        ));
        assert!(!is_like("GET -> nil", "GET -> \"abc\""));
        assert!(!is_like("UPDATE -> UPDATE 0", "UPDATE -> UPDATE 1"));
        assert!(!is_like("GET /lock -> 404", "GET /lock -> 200"));
    }

    #[test]
    fn overlap_ends_at_another_request_or_after_another_response() {
        let known = Path::of(&["GET -> nil", "SET", "INCR"]);
        let path = Path::of(&["SCRIPT LOAD", "GET -> \"old\"", "SET", "DEL"]);

        let expected = Overlap {
            requests: 3,
            responses: 2,
        };
        assert_eq!(path.overlap(&[&known]), expected);
    }
}
