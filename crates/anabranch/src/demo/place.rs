//! Where the demo runs: a broker of its own in a temporary folder, or one that runs already. What was made goes again.

use anabranch_server::upstream::{UpstreamConfig, remove_deployment};
use anabranch_server::{Config, Storage};
use anabranch_wire::ErrorCode;
use rdkafka::ClientConfig;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use crate::client::{Admin, AdminApi, Alteration, ApiError, ConfigChange, ConfigOwner, Connection, NewTopic};
use crate::failure::{Failure, Outcome};
use crate::output;
use crate::running::Running;
use crate::time::now_ms;

/// Segment size of the demo's own broker: its data is small, and the folder may lie in memory.
const SEGMENT_BYTES: u64 = 16 << 20;

/// What the topic is to be.
pub(crate) struct Made {
    /// What is set on it.
    pub(crate) settings: &'static [(&'static str, &'static str)],
    /// How many partitions; the broker's choice if not given.
    pub(crate) partitions: Option<i32>,
}

impl Made {
    /// One partition, with settings that enable its group. They are the topic's, so they are deleted with it.
    pub(crate) const ENABLED: Made = Made {
        settings: &[("elastic.mode", "slices"), ("elastic.order", "key")],
        partitions: Some(1),
    };
}

/// A broker with a topic.
pub(crate) struct Place {
    connection: Connection,
    /// The broker's administration API, if it may have one.
    pub(crate) api: Option<AdminApi>,
    /// The topic.
    pub(crate) topic: String,
    /// The group that reads it.
    pub(crate) group: String,
    own: Option<Own>,
}

impl Place {
    /// Starts a broker, or takes the one that `connection` names, and creates the topic there.
    pub(crate) fn open(args: &super::Args, made: &Made) -> Outcome<Place> {
        let (connection, admin) = (&args.connection, &args.admin);
        // Nothing that exists is touched.
        let unique = format!("demo-{}-{}", std::process::id(), now_ms());
        let mut upstream = UpstreamConfig::default();
        if !args.upstream.is_empty() {
            upstream.bootstrap.clone_from(&args.upstream);
            upstream.properties.clone_from(&args.upstream_config);
            upstream.name.clone_from(&unique);
        }
        let is_private = !connection.is_named() && !upstream.is_on();
        let (connection, api, own) = if connection.is_named() {
            (connection.clone(), admin.open_if_found()?, None)
        } else {
            let own = Own::start(upstream, args.lend_account)?;
            let api = own.http.as_deref().map(AdminApi::at).transpose()?;
            (connection.at(own.kafka.clone()), api, Some(own))
        };
        let name = if is_private {
            "orders".to_owned()
        } else {
            format!("anabranch-{unique}")
        };
        let place = Place {
            api,
            connection,
            group: if is_private {
                "billing".to_owned()
            } else {
                name.clone()
            },
            topic: name,
            own,
        };
        place.create_topic(made)?;
        Ok(place)
    }

    /// Changes settings of the group. `None` deletes one, which would otherwise outlast the group.
    pub(crate) fn configure_group(&self, settings: &[(&str, Option<&str>)]) -> Outcome {
        let changes = Vec::from_iter(settings.iter().map(|(name, value)| ConfigChange {
            name: (*name).to_owned(),
            value: value.map(str::to_owned),
        }));
        let changed = self
            .admin()?
            .alter_configs_of(ConfigOwner::Group(&self.group), &changes)?;
        changed.map_err(|error| error.failure(&format!("change the settings of group \"{}\"", self.group)))
    }

    /// Creates the topic; without its settings where the broker does not know what they are.
    fn create_topic(&self, made: &Made) -> Outcome {
        let admin = Admin::open(&self.connection)??;
        let owned = made
            .settings
            .iter()
            .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let created = match self.try_topic(&admin, made.partitions, owned.collect())? {
            Err(error) if error.is(ErrorCode::InvalidConfig) => {
                output::say("this broker has no setting elastic.mode; nothing will be elastic");
                self.try_topic(&admin, made.partitions, Vec::new())?
            }
            created => created,
        };
        created.map_err(|error| crate::topic::topic_failure(&error, &self.topic, "create"))
    }

    fn try_topic(
        &self,
        admin: &Admin,
        partitions: Option<i32>,
        config: Vec<(String, String)>,
    ) -> Outcome<Result<(), ApiError>> {
        let topic = NewTopic {
            name: self.topic.clone(),
            partitions,
            replicas: None,
            config,
        };
        let results = admin.create_topics(&[topic])?;
        Ok(results
            .into_iter()
            .find_map(|(_, result)| result.err())
            .map_or(Ok(()), Err))
    }

    /// The broker's address.
    pub(crate) fn address(&self) -> &str {
        self.connection.broker()
    }

    /// Says whose the broker is, at the start of a sentence.
    pub(crate) fn title(&self) -> &'static str {
        match &self.own {
            Some(own) if own.upstream.is_on() => "In front of Kafka, a node of its own",
            Some(_) => "A broker of its own",
            None => "The broker",
        }
    }

    /// What a client of this broker starts from.
    pub(crate) fn client(&self) -> Outcome<ClientConfig> {
        self.connection.config()
    }

    /// Opens an admin client of this broker.
    pub(crate) fn admin(&self) -> Outcome<Admin> {
        Admin::open(&self.connection)?
    }

    /// Ends the demo's own broker, or deletes topic and group of one that goes on.
    pub(crate) fn close(mut self) -> Outcome {
        match self.own.take() {
            Some(own) if own.upstream.is_on() => {
                let cleaned = self.clean();
                own.stop().and(cleaned)
            }
            Some(own) => own.stop(),
            None => self.clean(),
        }
    }

    fn clean(&self) -> Outcome {
        let admin = Admin::open(&self.connection)??;
        let topics = admin.delete_topics(std::slice::from_ref(&self.topic))?;
        let mut groups = admin.delete_groups(std::slice::from_ref(&self.group))?;
        // Settings outlive their group, and `group list` would show them. An older Kafka has none.
        for (group, own) in admin.own_settings(std::slice::from_ref(&self.group))? {
            let names = own.unwrap_or_default().into_keys();
            let removals = Vec::from_iter(names.map(|name| ConfigChange { name, value: None }));
            if !removals.is_empty() {
                groups.extend(admin.alter_groups(&[(group, removals)], Alteration::Store)?);
            }
        }
        for (name, result) in topics.into_iter().chain(groups) {
            if let Err(error) = result {
                output::say(&format!("could not delete {name}: {}", error.sentence()));
            }
        }
        Ok(())
    }
}

/// A broker in this process, so that it cannot outlive it. The order of the fields is the order in which they go.
struct Own {
    running: Option<Running>,
    runtime: Runtime,
    kafka: String,
    http: Option<String>,
    upstream: UpstreamConfig,
    _folder: TempDir,
}

impl Own {
    fn start(mut upstream: UpstreamConfig, lends_account: bool) -> Outcome<Own> {
        let folder = tempfile::Builder::new()
            .prefix("anabranch-demo-")
            .tempdir()
            .map_err(|error| Failure::failed(format!("cannot make a temporary folder: {error}")))?;
        let config = Config {
            data_dir: folder.path().to_owned(),
            http: Some("127.0.0.1:0".to_owned()),
            storage: Storage {
                segment_bytes: SEGMENT_BYTES,
                ..Storage::default()
            },
            ..Config::default()
        };
        let config = config.listen("127.0.0.1:0");
        let needs_consent = upstream.validate(&config).is_err();
        upstream.listener_names = vec![Some("PLAINTEXT".to_owned())];
        if needs_consent && !lends_account && upstream.validate(&config).is_ok() {
            return Err(Failure::usage(
                "the demo's node takes no logins, so every user of this machine would have the rights of --upstream-config",
            )
            .hint("add --lend-account to allow that while the demo runs"));
        }
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(2)
            .thread_name("anabranch")
            .enable_all()
            .build()
            .map_err(|error| Failure::failed(format!("cannot start threads: {error}")))?;
        let running = runtime
            .block_on(Running::start(config, &upstream))
            .map_err(|error| {
                if upstream.is_on() {
                    return Failure::failed(error);
                }
                Failure::failed(format!(
                    "cannot start a broker in {}: {error}",
                    folder.path().display()
                ))
                .hint("the environment variable TMPDIR names another place for temporary folders")
            })?;
        let kafka = running.addresses().first().map(ToString::to_string);
        let kafka = kafka.ok_or_else(|| Failure::failed("the broker has no address"))?;
        Ok(Own {
            http: running.http_address().map(|address| address.to_string()),
            kafka,
            running: Some(running),
            runtime,
            upstream,
            _folder: folder,
        })
    }

    fn stop(mut self) -> Outcome {
        self.shutdown()
    }

    fn shutdown(&mut self) -> Outcome {
        let Some(running) = self.running.take() else {
            return Ok(());
        };
        let ended = self.runtime.block_on(running.shutdown());
        if self.upstream.is_on()
            && let Err(error) = self.runtime.block_on(remove_deployment(&self.upstream))
        {
            output::say(&error.to_string());
        }
        ended.map_err(|failure| Failure::failed(format!("the broker did not shut down cleanly: {failure}")))
    }
}

impl Drop for Own {
    fn drop(&mut self) {
        // Only after a failure, which is reported already.
        let _ = self.shutdown();
    }
}
