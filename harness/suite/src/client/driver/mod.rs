//! Performs the actions of a client case, one at a time.
//!
//! A [`ClientCase`] has the state of one case, and each action is a function of that state. There
//! is one way to wait, [`ClientCase::wait`], whose timeout is an error. An action therefore either
//! ends with its evidence, or stops its case.
//!
//! An action is one step of a case, such as "B tries for the lock". Its evidence is what shows that
//! it took place, such as B's response. A is the client under test, and B and C are its rivals.
//!
//! | file | job |
//! |---|---|
//! |---|---|
//! | `case` | the state of a case, and how its actions wait |
//! | `run` | passes each action to its function, and records the evidence |
//! | `calls` | sends a call, and finds out whether it has returned or is blocked |
//! | `acquires`, `nested`, `releases`, `writes` | acquire, wait, release and write |
//! | `probes` | other clients try for a held lock or take it over |
//! | `leases`, `cleanup` | lets leases run out, and releases every lock |
//! | `operation`, `trap`, `traffic` | the operation under test, and what the proxy does to its requests |
//! | `faults` | kills, pauses, clocks and restarts |
//! | `operator` | a hold that is ended from outside, and maintenance |
//! | `races`, `last_response` | loops whose order is left to chance |
//! | `call_site`, `hang` | the line of the client's code that sent a request, or is stuck |
//! | `noise`, `trace`, `sender` | what is saved with the history |

mod acquires;
mod age;
pub(crate) mod call_site;
pub(crate) mod calls;
mod case;
pub(crate) mod cleanup;
mod faults;
mod hang;
mod last_response;
mod leases;
mod nested;
pub(crate) mod noise;
mod operation;
mod operator;
#[cfg(test)]
mod overload_tests;
mod probes;
mod races;
pub(crate) mod releases;
pub(crate) mod run;
mod sender;
#[cfg(test)]
pub(crate) mod tests;
pub(crate) mod trace;
mod traffic;
mod trap;
#[cfg(test)]
mod trigger_tests;
mod writes;

pub(crate) use self::acquires::request_renewal;
pub(crate) use self::case::ClientCase;
