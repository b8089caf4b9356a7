//! Accepts client connections up to a limit, serves them, and closes them gracefully when the node
//! stops.

use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::Router;
use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Request, StatusCode};
use axum::serve::Listener;
use http_body::{Frame, SizeHint};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite, BufReader};
use tokio::task::JoinSet;

use super::gate::gated;
use super::guarded::{Guarded, Phase};
use super::places::{Places, Seat};
use super::routes::router;
use super::{App, typed};
use crate::transport::room_for_clients;

/// Serves client connections up to the limit until the node stops, and then lets the requests in
/// flight finish. A connection is closed if a request is not complete in time.
pub(crate) async fn serve_clients<L: Listener>(mut listener: L, app: Arc<App>) {
    let places = Places::new(room_for_clients(app.config.max_connections as usize));
    let (router, stopping) = (router(Arc::clone(&app)), app.stopping.clone());
    let mut connections = JoinSet::new();
    loop {
        let (io, _) = tokio::select! {
            accepted = listener.accept() => accepted,
            () = stopping.cancelled() => break,
            Some(_) = connections.join_next() => continue,
        };
        let Some((place, seat)) = places.enter().await else {
            tracing::debug!("too many connections, and all are busy; closed the new connection");
            continue;
        };
        let phase = Arc::new(Phase::new(Arc::clone(&app.refusals)));
        let io = Guarded::new(io, place, Arc::clone(&phase), app.config.request_timeout);
        let seat = Seated { seat, phase };
        connections.spawn(connection(io, seat, router.clone(), Arc::clone(&app)));
    }
    drop(listener);
    while connections.join_next().await.is_some() {}
}

/// Tracks whether a connection is busy or idle.
#[derive(Clone)]
struct Seated {
    seat: Arc<Seat>,
    phase: Arc<Phase>,
}

impl Seated {
    fn busy(&self) {
        self.phase.whole();
        self.seat.busy();
    }

    fn idle(&self) {
        self.phase.answered();
        self.seat.idle();
    }
}

async fn connection<T>(io: Guarded<T>, seated: Seated, router: Router, app: Arc<App>)
where
    T: AsyncRead + AsyncWrite + Send + Unpin + 'static,
{
    let router = TowerToHyperService::new(router);
    let Seated { seat, phase } = &seated;
    let service = service_fn(|request: Request<Incoming>| {
        phase.head();
        let arrived = Then::new(&seated, Seated::busy);
        let request = request.map(|body| Body::new(Until::new(body, arrived)));
        let answered = Then::new(&seated, Seated::idle);
        let (app, router) = (&app, &router);
        async move {
            let response = typed::around(app, router, phase, request).await;
            if response.status() == StatusCode::SWITCHING_PROTOCOLS {
                phase.stream();
            }
            Ok::<_, Infallible>(response.map(|body| Until::new(body, answered)))
        }
    });
    let http = http1::Builder::new().serve_connection(TokioIo::new(BufReader::new(io)), service);
    let mut http = pin!(http.with_upgrades());
    let ended = tokio::select! {
        ended = http.as_mut() => ended,
        () = gated(seat.give_way().cancelled()) => {
            tracing::debug!("too many connections; closed the one that was idle longest");
            return;
        }
        () = gated(app.stopping.cancelled()) => {
            http.as_mut().graceful_shutdown();
            http.await
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "a client's connection ended");
    }
}

/// An action that runs exactly once, at the latest when this is dropped.
struct Then {
    seat: Option<Seated>,
    what: fn(&Seated),
}

impl Then {
    fn new(seat: &Seated, what: fn(&Seated)) -> Self {
        let seat = Some(seat.clone());
        Then { seat, what }
    }

    fn act(&mut self) {
        if let Some(seat) = self.seat.take() {
            (self.what)(&seat);
        }
    }
}

impl Drop for Then {
    fn drop(&mut self) {
        self.act();
    }
}

/// A body, and an action to run when it ends.
struct Until<B> {
    body: B,
    then: Then,
}

impl<B: HttpBody> Until<B> {
    fn new(body: B, mut then: Then) -> Self {
        if body.is_end_stream() {
            then.act();
        }
        Until { body, then }
    }
}

impl<B: HttpBody<Data = Bytes> + Unpin> HttpBody for Until<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        if frame.is_none() || self.body.is_end_stream() {
            self.then.act();
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
