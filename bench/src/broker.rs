//! The contenders as processes: fresh data, a known address, what they cost.

use anabranch_testkit::{Launcher, Port, Process};
use anyhow::{Context, Result, bail, ensure};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Instant;

/// Any 16 bytes in Base64 will do: each Kafka has a new folder and meets no other.
const KAFKA_CLUSTER_ID: &str = "YW5hYnJhbmNoLWJlbmNoMQ";

/// Who is measured, and with which promise.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Contender {
    /// Anabranch, acknowledging after fdatasync: its default.
    Durable,
    /// Anabranch, acknowledging after the write.
    Relaxed,
    /// Apache Kafka as it comes: acknowledges without any sync.
    KafkaStock,
    /// Apache Kafka with a sync for each append (`log.flush.interval.messages=1`).
    KafkaSync,
}

impl Contender {
    pub(crate) const ALL: [Self; 4] = [Self::Durable, Self::KafkaStock, Self::Relaxed, Self::KafkaSync];

    /// Short name for tables.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Durable => "durable",
            Self::Relaxed => "relaxed",
            Self::KafkaStock => "K0",
            Self::KafkaSync => "K1",
        }
    }

    pub(crate) fn is_kafka(self) -> bool {
        matches!(self, Self::KafkaStock | Self::KafkaSync)
    }
}

/// Where things are.
#[derive(Clone, Debug)]
pub(crate) struct Places {
    /// Anabranch's binary.
    pub(crate) binary: PathBuf,
    /// Folder with Kafka's jars; empty if the run starts no Java.
    pub(crate) jars: PathBuf,
    /// Folder for data and logs, on the disk that is measured.
    pub(crate) work: PathBuf,
    /// Where the Python scripts install their clients, if not in compat's default place.
    pub(crate) cache: Option<PathBuf>,
    /// Extra Kafka properties, found by calibration.
    pub(crate) kafka_threads: Option<u32>,
    /// Kafka's heap, as `-Xmx` takes it.
    pub(crate) kafka_heap: String,
    /// More lines for Kafka's properties.
    pub(crate) kafka_set: Vec<String>,
}

impl Places {
    pub(crate) fn remove_data(&self) -> Result<()> {
        let data = self.data();
        if data.exists() {
            fs::remove_dir_all(&data).with_context(|| format!("cannot remove {}", data.display()))?;
        }
        Ok(())
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.work.join("data")
    }

    fn log(&self) -> PathBuf {
        self.work.join("broker.log")
    }
}

/// What a broker has beyond its defaults.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Extras<'a> {
    /// The core that it is pinned to.
    pub(crate) core: Option<u32>,
    /// The address of a second listener, with TLS.
    pub(crate) tls_address: Option<&'a str>,
    /// Settings, by Kafka's names.
    pub(crate) settings: &'a [(&'a str, &'a str)],
}

/// Starts a contender, each time on the same data directory and ports.
enum Starter {
    Anabranch(Launcher),
    Kafka {
        command: Command,
        log: PathBuf,
        /// The broker's listener and the controller's.
        ports: [Port; 2],
    },
}

impl Starter {
    fn new(contender: Contender, places: &Places, extras: Extras<'_>) -> Result<Self> {
        // Whatever becomes of the benchmark, no broker is left behind. Both programs are of util-linux.
        let mut wrapper = ["setpriv", "--pdeathsig", "KILL"].map(String::from).to_vec();
        if let Some(core) = extras.core {
            wrapper.extend(["taskset".into(), "-c".into(), core.to_string()]);
        }
        if !contender.is_kafka() {
            let durability = if contender == Contender::Durable {
                "durable"
            } else {
                "relaxed"
            };
            let mut launcher = Launcher::new(&places.binary, places.data())?
                .set("group.consumer.heartbeat.interval.ms", "1000")
                .args(["--durability", durability])
                .wrapper(wrapper)
                .log(places.log());
            if let Some(address) = extras.tls_address {
                launcher = launcher.args(["--listen", &format!("SSL://{address}")]);
            }
            for (name, value) in extras.settings {
                launcher = launcher.set(name, value);
            }
            return Ok(Self::Anabranch(launcher));
        }
        let ports = [Port::reserve()?, Port::reserve()?];
        prepare_kafka(contender, places, extras, ports[0].address(), ports[1].address())?;
        let heap = &places.kafka_heap;
        let mut command = Command::new(&wrapper[0]);
        command.args(&wrapper[1..]).arg("java");
        command.args([&format!("-Xms{heap}"), &format!("-Xmx{heap}"), "-XX:+UseG1GC"]);
        // As Kafka's own start script sets them.
        command.args(["-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35"]);
        // A compiler thread that ends would take its CPU time out of the health check.
        command.arg("-XX:-UseDynamicNumberOfCompilerThreads");
        command.arg("-cp").arg(places.jars.join("*"));
        command.args(["-Dorg.slf4j.simpleLogger.defaultLogLevel=warn", "kafka.Kafka"]);
        command.arg(places.work.join("server.properties"));
        let log = places.log();
        Ok(Self::Kafka { command, log, ports })
    }

    fn address(&self) -> &str {
        match self {
            Self::Anabranch(launcher) => launcher.kafka(),
            Self::Kafka { ports, .. } => ports[0].address(),
        }
    }

    fn spawn(&mut self) -> Result<Process> {
        let spawned = match self {
            Self::Anabranch(launcher) => launcher.spawn(),
            Self::Kafka { command, log, .. } => Process::spawn_logged("Kafka", command, Some(log)),
        };
        spawned.context("cannot start the contender; setpriv and taskset (util-linux) are needed")
    }
}

/// A running broker.
pub(crate) struct Broker {
    pub(crate) contender: Contender,
    pub(crate) address: String,
    process: Process,
    starter: Starter,
}

impl Broker {
    /// Starts on an empty data folder, pinned to a core if wished, and waits until it accepts connections.
    pub(crate) fn fresh(contender: Contender, places: &Places, core: Option<u32>) -> Result<Self> {
        Self::fresh_with(
            contender,
            places,
            Extras {
                core,
                ..Extras::default()
            },
        )
    }

    /// The same, with more than its defaults.
    pub(crate) fn fresh_with(contender: Contender, places: &Places, extras: Extras<'_>) -> Result<Self> {
        places.remove_data()?;
        fs::create_dir_all(places.data())?;
        File::create(places.log())?;
        let mut starter = Starter::new(contender, places, extras)?;
        let mut process = starter.spawn()?;
        for address in [starter.address()].into_iter().chain(extras.tls_address) {
            process.wait_until_listening(address)?;
        }
        Ok(Self {
            contender,
            address: starter.address().to_owned(),
            process,
            starter,
        })
    }

    /// Starts again after [`Self::kill`] or [`Self::terminate`], on the same data and address, without waiting.
    pub(crate) fn respawn(&mut self) -> Result<()> {
        self.process = self.starter.spawn()?;
        Ok(())
    }

    /// Returns the address of Anabranch's administration API. Fails for Kafka, which has none.
    pub(crate) fn http(&self) -> Result<String> {
        match &self.starter {
            Starter::Anabranch(launcher) => Ok(launcher.http().to_owned()),
            Starter::Kafka { .. } => bail!("{} has no administration API", self.contender.name()),
        }
    }

    pub(crate) fn pid(&self) -> u32 {
        self.process.id()
    }

    /// Moves all threads of the running broker to one core.
    pub(crate) fn pin(&self, core: u32) -> Result<()> {
        let output = Command::new("taskset")
            .arg("-apc")
            .args([core, self.pid()].map(|id| id.to_string()))
            .output()?;
        ensure!(
            output.status.success(),
            "taskset: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }

    /// CPU time used so far, in seconds.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        cpu_seconds(self.process.id()).unwrap_or(f64::NAN)
    }

    /// Resident memory in MB.
    pub(crate) fn memory_mb(&self) -> f64 {
        crate::machine::proc_number(self.pid(), "status", "VmRSS").map_or(f64::NAN, |kib| kib * 1024.0 / 1e6)
    }

    /// Open file descriptors.
    pub(crate) fn descriptors(&self) -> f64 {
        fs::read_dir(format!("/proc/{}/fd", self.process.id()))
            .map_or(f64::NAN, |entries| entries.count() as f64)
    }

    /// SIGKILL, keeping the data.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.process.kill()
    }

    /// SIGTERM; returns the seconds until the process had ended.
    pub(crate) fn terminate(&mut self) -> Result<f64> {
        let begin = Instant::now();
        self.process.stop()?;
        Ok(begin.elapsed().as_secs_f64())
    }
}

fn prepare_kafka(
    contender: Contender,
    places: &Places,
    extras: Extras<'_>,
    address: &str,
    controller: &str,
) -> Result<()> {
    let tls = extras
        .tls_address
        .map(|tls| format!(",SSL://{tls}"))
        .unwrap_or_default();
    let mut text = format!(
        "process.roles=broker,controller\nnode.id=1\ncontroller.quorum.voters=1@{controller}\n\
         listeners=PLAINTEXT://{address}{tls},CONTROLLER://{controller}\nadvertised.listeners=PLAINTEXT://{address}{tls}\n\
         controller.listener.names=CONTROLLER\nlistener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL\n\
         log.dirs={data}\noffsets.topic.replication.factor=1\ntransaction.state.log.replication.factor=1\n\
         transaction.state.log.min.isr=1\nshare.coordinator.state.topic.replication.factor=1\n\
         share.coordinator.state.topic.min.isr=1\ngroup.initial.rebalance.delay.ms=0\n\
         group.consumer.min.heartbeat.interval.ms=1000\ngroup.consumer.heartbeat.interval.ms=1000\n\
         group.share.min.heartbeat.interval.ms=1000\ngroup.share.heartbeat.interval.ms=1000\n\
         group.share.max.partition.max.record.locks=10000\ngroup.share.partition.max.record.locks=10000\n",
        data = places.data().display(),
    );
    if contender == Contender::KafkaSync {
        text.push_str("log.flush.interval.messages=1\n");
    }
    if let Some(threads) = places.kafka_threads {
        text.push_str(&format!(
            "num.network.threads={threads}\nnum.io.threads={threads}\n"
        ));
    }
    for (name, value) in extras.settings {
        text.push_str(&format!("{name}={value}\n"));
    }
    for property in &places.kafka_set {
        text.push_str(&format!("{property}\n"));
    }
    let properties = places.work.join("server.properties");
    fs::write(&properties, text)?;
    let output = Command::new("java")
        .arg("-XX:TieredStopAtLevel=1")
        .arg("-cp")
        .arg(places.jars.join("*"))
        .args(["kafka.tools.StorageTool", "format", "-t", KAFKA_CLUSTER_ID, "-c"])
        .arg(&properties)
        .output()?;
    ensure!(
        output.status.success(),
        "StorageTool: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}

/// User and system time of a process, children excluded.
pub(crate) fn cpu_seconds(pid: u32) -> Option<f64> {
    stat_seconds(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?, 2)
}

/// Sums the first `times` CPU times of a `stat` file: user and system, and then those of children that have ended.
pub(crate) fn stat_seconds(stat: &str, times: usize) -> Option<f64> {
    let fields = stat.rsplit(')').next()?.split_whitespace().skip(11).take(times);
    let ticks = fields
        .map(|field| field.parse::<f64>().ok())
        .sum::<Option<f64>>()?;
    Some(ticks / rustix::param::clock_ticks_per_second() as f64)
}

pub(crate) fn kafka_jars() -> Result<PathBuf> {
    jars("kafka", "kafka-jars")
}

pub(crate) fn parallel_consumer_jars() -> Result<PathBuf> {
    jars("../compat/frameworks/parallel-consumer", "parallel-consumer-jars")
}

/// Fetches the dependencies of the POM in the directory `project` with Maven, once for each version of that POM.
fn jars(project: &str, name: &str) -> Result<PathBuf> {
    let bench = Path::new(env!("CARGO_MANIFEST_DIR"));
    let jars = bench.join(".work").join(name);
    let pom = fs::read(bench.join(project).join("pom.xml"))?;
    if !fs::read(jars.join(".complete")).is_ok_and(|fetched| fetched == pom) {
        if jars.exists() {
            fs::remove_dir_all(&jars)?;
        }
        let status = Command::new("mvn")
            .args(["-q", "-B", "dependency:copy-dependencies"])
            .arg(format!("-DoutputDirectory={}", jars.display()))
            .current_dir(bench.join(project))
            .status()
            .context("cannot start mvn; Java and Maven are needed to run Apache Kafka")?;
        ensure!(status.success(), "mvn ended with {status}");
        fs::write(jars.join(".complete"), pom)?;
    }
    Ok(jars)
}
