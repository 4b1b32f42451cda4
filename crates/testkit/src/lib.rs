//! Runs brokers as child processes for the CLI's tests, `xtask`, the crash runs and the benchmarks. Linux only.
//!
//! A [`Launcher`] holds what stays the same across restarts: the binary, the data directory, the ports and the
//! settings. Each start returns a [`Process`], which is killed when it is dropped. Every wait has a timeout, and
//! its error includes the broker's own output. A [`Wait`] bounds and measures any other wait of a test.
//!
//! ```no_run
//! use anabranch_testkit::Launcher;
//!
//! # fn main() -> anyhow::Result<()> {
//! let launcher = Launcher::new("target/debug/anabranch", "target/data")?.set("num.partitions", "3");
//! let mut broker = launcher.start()?;
//! let (bootstrap, admin) = (launcher.kafka(), launcher.http_url());
//! broker.kill()?;
//! let mut broker = launcher.start()?; // The same directory and ports.
//! assert!(broker.stop()?.success());
//! # Ok(())
//! # }
//! ```

mod launcher;
mod log;
mod port;
mod process;
mod wait;

pub use launcher::{Launcher, READY, clean_command};
pub use port::Port;
pub use process::Process;
pub use rustix::process::Signal;
pub use wait::{SHORT_TIMEOUT, SLOW_WAITS_VARIABLE, TIMEOUT, Wait, lengthening, observe};
