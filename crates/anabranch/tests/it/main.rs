//! The program from outside: what a person types, sees, and can rely on.
//!
//! All of it in one test binary, which links once. `ANABRANCH_TEST_BROKER=HOST:PORT` points the client commands at
//! another broker, to see whether an expectation holds for Kafka as well.

#[cfg(test)]
mod addressing;
#[cfg(test)]
mod advise;
#[cfg(test)]
mod apply;
#[cfg(test)]
mod braked_parts;
#[cfg(test)]
mod brakes;
#[cfg(test)]
mod broken_connection;
mod broker;
#[cfg(test)]
mod care;
#[cfg(test)]
mod container;
mod defaults;
#[cfg(test)]
mod deferral;
#[cfg(test)]
mod demo;
#[cfg(test)]
mod disabling;
#[cfg(test)]
mod disk;
#[cfg(test)]
mod drill;
#[cfg(test)]
mod elastic;
#[cfg(test)]
mod enabling;
#[cfg(test)]
mod failing_keys;
#[cfg(test)]
mod figures;
#[cfg(test)]
mod groups;
#[cfg(test)]
mod incident;
#[cfg(test)]
mod kafka_configuration;
#[cfg(test)]
mod lost_records;
#[cfg(test)]
mod nodes_down;
#[cfg(test)]
mod procedures;
#[cfg(test)]
mod queues;
#[cfg(test)]
mod redrive;
#[cfg(test)]
mod release;
#[cfg(test)]
mod released;
#[cfg(test)]
mod running;
#[cfg(test)]
mod secured_client;
#[cfg(test)]
mod security;
#[cfg(test)]
mod serve;
#[cfg(test)]
mod set_apart;
#[cfg(test)]
mod settings;
#[cfg(test)]
mod signs;
mod support;
#[cfg(test)]
mod switching_off;
#[cfg(test)]
mod top;
#[cfg(test)]
mod transactions;
#[cfg(test)]
mod usage;
#[cfg(test)]
mod user_input;
