//! The services of an application's test. Each saves its data, returns to the saved state, and
//! reports how its data differs from that state.
//!
//! | part | job |
//! |---|---|
//! | [`service`] | A running service. It recognises the kind of its data. |
//! | [`data`] | What each kind of data provides, and what it is given. |
//! | [`postgres`], [`mysql`], [`mongodb`], [`redis`], [`etcd`] | One kind of data each. |
//! | [`restarted`] | Any other service, which is restored by restarting its servers. |
//! | [`calls`] | The stand-in for outside APIs. |
//! | [`rows`] | Turns what has changed into the masked and bounded rows of an outcome. |
//! | [`processes`] | Lists the processes of the servers. |

mod calls;
mod data;
mod error;
mod etcd;
mod mongodb;
mod mysql;
mod postgres;
mod processes;
mod redis;
mod restarted;
mod rows;
mod service;

pub(crate) use self::calls::Calls;
pub(crate) use self::error::DataError;
pub(crate) use self::service::Service;
