//! The administration API over HTTP, as its clients see it: [`model`] has the documents, `docs/openapi.json` the paths.
//!
//! ```text
//! request -> guard: is it meant for this server, may it order -> routes -> groups, topics, messages, offsets, overview, events
//!                                                                            |  look under the lock, count and read without it
//!                                                                            v
//!                                                                          model: the document
//! ```
//!
//! | file | what it knows |
//! |---|---|
//! | `routes` | which path is answered by whom; orders to the planner |
//! | `guard` | who may ask and order |
//! | `logins`, `sessions`, `identity` | checking credentials; the console's cookies; the sender of one request |
//! | `access`, `visibility` | the permissions that a route needs; the resources that its response may show |
//! | `repeats` | changes that a browser has sent twice |
//! | `nodes` | requests that another node serves, and lists of all nodes |
//! | `durably` | when an answer may leave |
//! | `overview`, `rates` | everything in a few numbers, and how fast they grow |
//! | `groups`, `view`, `bands` | one group: who holds which slots, what is left where |
//! | `monitor`, `health` | samples of all groups; one group's state in a sentence, its stalls and hot keys |
//! | `records` | one record, on either back end |
//! | `in_kafka` | the topics and groups that only Kafka has, and who may see them |
//! | `decisions` | what was decided and refused |
//! | `topics`, `queues`, `messages`, `offsets` | one topic, its queues, its records, what groups have committed |
//! | `decoder` | keys and values with a schema in the registry |
//! | `search` | records of all partitions, by key, value and header |
//! | `topic_changes` | creating, configuring and deleting a topic; producing a record |
//! | `broker_info` | the broker's disk, listeners and settings |
//! | `checklist` | what an application must fulfil to be split |
//! | `signs`, `order_watch` | what a group's records show against a split: on request, and of new and newly split topics |
//! | `enable` | enabling a group, unless a sign refuses that |
//! | `gain`, `enabling_log` | what enabling a group would gain; the log lines about groups that are not enabled |
//! | `history` | what has happened to a group, and which member had a record |
//! | `brakes` | suspending, continuing and limiting a group |
//! | `deferral` | letting a group read new records first |
//! | `drill` | the actions of `group drill` |
//! | `events` | all of it as it changes |
//! | `state` | what the handlers share |
//!
//! Of decisions: with `after`, they are the oldest behind that number; without it, the latest `limit` ones. Either way they
//! stand in the order of their numbers, and `next` is the `after` that continues behind them. `group` leaves out the others.
//!
//! Every answer is bounded: rows have a most, and what is left out is counted. An answer that is no success carries a
//! [`model::Refusal`].

pub(crate) mod access;
mod bands;
pub(crate) mod brakes;
pub(crate) mod broker_info;
pub mod checklist;
mod custody;
mod decisions;
mod decoder;
mod deferral;
mod drill;
mod durably;
mod enable;
pub(crate) mod enabling_log;
mod events;
mod gain;
mod groups;
pub(crate) mod guard;
mod health;
pub(crate) mod history;
mod identity;
mod in_kafka;
mod logins;
mod messages;
pub mod model;
pub(crate) mod monitor;
pub(crate) mod nodes;
mod offsets;
#[cfg(test)]
mod openapi;
pub(crate) mod order_watch;
mod ordering;
pub mod outlook;
mod overview;
mod queues;
mod rates;
mod records;
mod repeats;
mod reset_plan;
pub(crate) mod routes;
mod search;
pub(crate) mod sessions;
mod signs;
mod skip;
pub(crate) mod state;
mod tenant;
mod topic_changes;
mod topics;
mod view;
pub(crate) mod visibility;

pub use search::Filter;
