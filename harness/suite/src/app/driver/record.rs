//! Turns the stage of a finished case into its recording and its trace.

use std::time::Instant;

use fencepost_proxy::Exchange;
use fencepost_reports::suite::{Effect, LineKind, TraceLine};

use super::copy::{Copy, request_of, shapes};
use super::stage::Stage;
use super::time::describe;
use crate::app::cases::recording::{CopyRecord, Recording, Sent};
use crate::app::cases::request::Role;

/// What a line of the trace is about. The numbers are the positions of a copy and of its request.
#[derive(Clone, Copy)]
enum Subject {
    Request(usize, usize),
    Exit(usize),
    Event,
}

/// Adds the copies to `recording`, and returns the trace to which they refer.
pub(super) fn complete(stage: &Stage<'_>, recording: &mut Recording) -> Vec<TraceLine> {
    let mut lines = Vec::new();
    for event in &stage.events {
        let actor = event.copy.map(|name| name.to_string()).unwrap_or_default();
        let mut line = TraceLine::new(
            stage.nanos(event.moment),
            actor,
            LineKind::Event,
            event.text.clone(),
        );
        line.effect = event.effect;
        lines.push((line, Subject::Event));
    }

    for (position, own) in stage.copies.iter().enumerate() {
        let capture = own.proxy.capture();
        let exchanges = capture.exchanges.iter().enumerate();
        let requests =
            exchanges.filter_map(|(index, exchange)| request_line(stage, own, index, exchange));
        lines.extend(
            requests
                .enumerate()
                .map(|(nth, line)| (line, Subject::Request(position, nth))),
        );
        drop(capture);

        lines.extend(exit_line(stage, own).map(|line| (line, Subject::Exit(position))));
        recording.copies.push(copy(stage, position));
        recording
            .refused
            .extend(own.program.refused().iter().map(ToString::to_string));
    }

    lines.sort_by_key(|(line, _)| line.time);
    for (number, (line, subject)) in lines.iter().enumerate() {
        recording.times.push(line.time);
        match *subject {
            Subject::Request(copy, nth) => recording.copies[copy].requests[nth].line = number,
            Subject::Exit(copy) => recording.copies[copy].exit_line = Some(number),
            Subject::Event => {}
        }
    }
    lines.into_iter().map(|(line, _)| line).collect()
}

/// The record of a copy so far. It does not refer to the trace yet.
pub(super) fn copy(stage: &Stage<'_>, position: usize) -> CopyRecord {
    let copy = &stage.copies[position];
    let capture = copy.proxy.capture();
    let requests = capture.exchanges.iter().filter_map(|exchange| {
        let (request, service) = (
            request_of(exchange)?,
            &stage.world.doors[exchange.server].service,
        );
        Some(Sent {
            line: 0,
            service: service.to_string(),
            command: request.command.clone(),
            shapes: shapes(service, request),
            role: Role::of(request.purpose, &request.signature),
            can_be_refused: request.error_reply.is_some() && request.end.is_some(),
            was_forwarded: exchange.forwarded.is_some() && !exchange.is_refused,
            is_failed_unlock: exchange.is_failed_unlock(),
        })
    });
    let requests_before = |exchange: usize| {
        capture.exchanges[..exchange]
            .iter()
            .filter_map(request_of)
            .count()
    };

    let skipped = copy.ended.unwrap_or(stage.now()).skipped - copy.started.skipped;
    CopyRecord {
        name: copy.name,
        requests: requests.collect(),
        in_turn: copy.turn.map_or(0, |turn| requests_before(turn.exchanges)),
        standing: copy.turn.map_or(copy.standing(), |turn| turn.standing),
        exit: copy.exit_code(),
        exit_line: None,
        output: copy.output(),
        skipped_in_turn_ms: copy.turn.map_or(skipped, |turn| turn.skipped).as_millis() as u64,
        skipped_ms: skipped.as_millis() as u64,
        trapped: copy
            .trapped
            .map(|trapped| requests_before(trapped.exchange)),
        gave_up_ms: (copy.trapped.and_then(|trapped| trapped.gave_up))
            .map(|time| time.as_millis() as u64),
        before_wake: copy.before_wake.map(requests_before),
    }
}

/// When a request stands in the trace. That is when its service got it, unless the service kept
/// it waiting while the case went on. A lock that is granted late would otherwise seem to have two
/// holders.
fn took_effect(stage: &Stage<'_>, exchange: &Exchange) -> Instant {
    let arrived = exchange.forwarded.unwrap_or(exchange.seen);
    let has_waited = |responded: &Instant| {
        (stage.events.iter()).any(|event| (arrived..*responded).contains(&event.moment.real))
    };
    exchange.responded.filter(has_waited).unwrap_or(arrived)
}

/// `index` is the position of the request's exchange.
fn request_line(
    stage: &Stage<'_>,
    copy: &Copy,
    index: usize,
    exchange: &Exchange,
) -> Option<TraceLine> {
    let request = request_of(exchange)?;
    let sent = stage.moment_at(exchange.seen);
    let arrived = stage.moment_at(exchange.forwarded.unwrap_or(exchange.seen));
    let kind = match Role::of(request.purpose, &request.signature) {
        Role::Keepalive => LineKind::Keepalive,
        _ => LineKind::Request,
    };

    let mut line = TraceLine::new(
        stage.nanos(stage.moment_at(took_effect(stage, exchange))),
        copy.name.to_string(),
        kind,
        request.text.clone(),
    );
    line.service = Some(stage.world.doors[exchange.server].service.to_string());
    line.response.clone_from(&exchange.response);
    line.is_error = exchange.is_refused;

    if copy
        .trapped
        .is_some_and(|trapped| trapped.exchange == index)
    {
        line.invoked = Some(stage.nanos(sent));
        line.disturbed = Some(if exchange.is_refused {
            "refused".into()
        } else if exchange.forwarded.is_none() {
            "never arrived".into()
        } else if exchange.response.is_some()
            && exchange.delivered.is_none()
            && !copy.has_request_under_way
        {
            "response lost".into()
        } else {
            line.effect = Some(Effect::Delays);
            format!("held for {}", describe(arrived.since(sent)))
        });
    }
    Some(line)
}

/// A copy that was killed already has its line.
fn exit_line(stage: &Stage<'_>, copy: &Copy) -> Option<TraceLine> {
    const KILLED: i32 = 128 + 9;

    let code = copy.exit_code().filter(|code| *code != KILLED)?;
    let text = format!("exits with code {code}");
    let mut line = TraceLine::new(
        stage.nanos(copy.ended?),
        copy.name.to_string(),
        LineKind::Result,
        text,
    );
    line.is_error = code != 0;
    Some(line)
}
