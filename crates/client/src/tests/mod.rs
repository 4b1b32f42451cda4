//! The client against scripted brokers on loopback.

mod login;
mod mock;
mod routing;
