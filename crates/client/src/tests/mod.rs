//! The client against scripted brokers on loopback.

mod aws;
mod handshakes;
mod login;
mod mock;
mod pool;
mod routing;
mod settings;
mod stores;
mod token_endpoint;
