//! A client of the reference store.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;

use super::wire::{Ask, Told, Verb};
use crate::locks::client::{CallError, ConfError};
use crate::protocol::{Hold, Item, put};
use crate::stores::store::{
    Armed, BoxedStore, Change, FinalState, Home, Store, StoreAdmin, StoreContext, StoreKind,
};
use crate::wire::pipeline::{Connection, Pipeline};

pub const KIND: StoreKind = StoreKind {
    name: "witness",
    about: "the built-in reference store: a register and a set, optionally fenced, that log every operation",
    home: Home::Witness,
    new,
    admin,
};

#[derive(Clone)]
struct Client {
    pipeline: Arc<Pipeline>,
    addr: Arc<str>,
    timeout: Duration,
    id: Arc<AtomicU64>,
}

fn client(cx: StoreContext) -> Result<Client, ConfError> {
    if cx.conf.addr.is_empty() {
        return Err(ConfError("store \"witness\" needs an \"addr\"".into()));
    }
    Ok(Client {
        pipeline: cx.pipeline,
        addr: cx.conf.addr.into(),
        timeout: cx.timeout,
        id: Arc::default(),
    })
}

fn new(cx: StoreContext) -> Result<BoxedStore, ConfError> {
    Ok(Box::new(client(cx)?))
}

fn admin(cx: StoreContext) -> Result<Box<dyn StoreAdmin>, ConfError> {
    Ok(Box::new(client(cx)?))
}

impl Client {
    fn ask(&self, op: Verb, key: &Arc<str>) -> Ask {
        Ask {
            id: self.id.fetch_add(1, Ordering::Relaxed),
            op,
            key: key.clone(),
            owner: None,
            fence: None,
            value: None,
            prev: None,
            element: None,
            set: None,
        }
    }

    fn under(&self, op: Verb, at: &Hold) -> Ask {
        Ask {
            owner: Some(at.owner.clone()),
            fence: at.fence,
            ..self.ask(op, &at.key)
        }
    }

    async fn ready(&self, ask: &Ask) -> Result<Shot, CallError> {
        let mut bytes = Vec::with_capacity(160);
        put(ask, &mut bytes);
        let conn = self.pipeline.open(&self.addr, self.timeout).await?;
        Ok(Shot {
            client: self.clone(),
            conn,
            bytes,
            id: ask.id,
        })
    }

    async fn call(&self, ask: &Ask) -> Result<Told, CallError> {
        self.ready(ask).await?.exchange().await
    }
}

/// A prepared request that only needs to be written to the socket.
struct Shot {
    client: Client,
    conn: Connection,
    bytes: Vec<u8>,
    id: u64,
}

impl Shot {
    async fn exchange(self) -> Result<Told, CallError> {
        let Client {
            pipeline, timeout, ..
        } = &self.client;
        let line = pipeline.exchange(&self.conn, self.bytes, *timeout).await?;
        let told: Told = serde_json::from_slice(&line)
            .map_err(|e| CallError::unknown(format!("witness answered rubbish: {e}")))?;
        match told {
            Told { ok: true, id, .. } if id == self.id => Ok(told),
            // The server refuses before it applies. It uses id 0 if it cannot parse the request.
            Told {
                ok: false,
                id,
                error: Some(error),
                ..
            } if id == self.id || id == 0 => Err(CallError::definite(error)),
            _ => Err(CallError::unknown(format!(
                "unexpected response of the witness to request {}: {told:?}",
                self.id
            ))),
        }
    }
}

#[async_trait]
impl Store for Client {
    async fn read(&self, at: &Hold) -> Result<Option<Item>, CallError> {
        Ok(self.call(&self.under(Verb::Read, at)).await?.value)
    }

    async fn read_set(&self, at: &Hold) -> Result<Vec<Item>, CallError> {
        Ok(self
            .call(&self.under(Verb::ReadSet, at))
            .await?
            .set
            .unwrap_or_default())
    }

    async fn arm(&self, at: &Hold, change: Change) -> Result<Box<dyn Armed>, CallError> {
        let ask = match change {
            Change::Write { value, prev } => Ask {
                value: Some(value),
                prev,
                ..self.under(Verb::Write, at)
            },
            Change::Add { element, set } => Ask {
                element: Some(element),
                set: Some(set),
                ..self.under(Verb::Add, at)
            },
        };
        Ok(Box::new(self.ready(&ask).await?))
    }
}

#[async_trait]
impl Armed for Shot {
    async fn fire(self: Box<Self>) -> Result<(), CallError> {
        self.exchange().await.map(|_| ())
    }
}

#[async_trait]
impl StoreAdmin for Client {
    async fn final_state(&self, key: &str) -> Result<FinalState, CallError> {
        let told = self.call(&self.ask(Verb::Final, &key.into())).await?;
        Ok(FinalState {
            value: told.value,
            set: told.set.unwrap_or_default(),
        })
    }

    async fn export_log(&self) -> Result<Option<Vec<String>>, CallError> {
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::{access, mock, store_context};

    #[tokio::test]
    async fn only_an_explicit_refusal_of_this_request_is_definite() {
        for (response, definite) in [
            (r#"{"id":0,"ok":false,"error":"stale-fence"}"#, true),
            (r#"{"id":9,"ok":false,"error":"stale-fence"}"#, false),
            ("{}", false),
        ] {
            let addr = mock::serve(move |_| Some(format!("{response}\n"))).await;
            let store = new(store_context("witness", &addr, true)).unwrap();
            let error = store.read(&access("L0", 1)).await.unwrap_err();
            assert_eq!(matches!(error, CallError::Definite(_)), definite, "{error}");
        }
    }
}
