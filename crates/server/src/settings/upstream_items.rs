//! The settings of upstream mode: a part of the table of settings.

use super::item::{Flag, Item, Kind};
use super::security_items::{path, path_text, words};
use super::value::{format_duration_ms, format_size_bytes};
use crate::config::deployment::Auth;

pub(super) const BOOTSTRAP: Item = Item {
    name: "upstream",
    flag: Some(Flag {
        long: "upstream",
        value_name: "HOST:PORT[,...]",
    }),
    kafka_names: &[],
    kind: Kind::Text,
    default: "none",
    summary: "bootstrap servers of a Kafka cluster to run in front of, instead of on the embedded log",
    details: "Records and the node's state stay in that cluster, and `data` holds only a cache. See docs/upstream.md.",
    set: |settings, _, texts| {
        let mut addresses = words(texts);
        if addresses.is_empty() {
            return Err("the value is empty; expected: HOST:PORT[,...], or none".to_owned());
        }
        addresses.retain(|address| address != "none");
        settings.upstream.bootstrap = addresses
            .iter()
            .map(|address| address.parse())
            .collect::<Result<_, _>>()?;
        Ok(())
    },
    get: |settings| match settings.upstream.is_on() {
        true => super::join(&settings.upstream.bootstrap),
        false => "none".to_owned(),
    },
};

pub(super) const NAME: Item = Item {
    name: "upstream.name",
    flag: None,
    default: "default",
    summary: "name of the deployment; nodes with one name share their shards",
    details: "Up to 64 letters, digits, `-` and `_`. The topics _anabranch.NAME.state and _anabranch.NAME.shards and the \
              group _anabranch.NAME.nodes in Kafka belong to it.",
    set: |settings, item, texts| {
        let name = item.one(texts)?;
        if name.len() > 64
            || !name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_".contains(c))
        {
            return Err(format!("{name:?} is not up to 64 letters, digits, - and _"));
        }
        name.clone_into(&mut settings.upstream.name);
        Ok(())
    },
    get: |settings| settings.upstream.name.clone(),
    ..BOOTSTRAP
};

pub(super) const PROPERTIES: Item = Item {
    name: "upstream.config",
    kind: Kind::Path,
    default: "none",
    summary: "client properties with which the node connects to Kafka: TLS, and the service account's login",
    details: "In the names of the Java client or of librdkafka, as for --command-config. The TLS files are read again \
              every 30 s and on SIGHUP, and the login after it has failed.",
    set: |settings, item, texts| path(item, texts).map(|path| settings.upstream.properties = path),
    get: |settings| path_text(settings.upstream.properties.as_ref()),
    ..NAME
};

fn auth_name(auth: &Auth) -> &'static str {
    match auth {
        Auth::Relay => "relay",
        Auth::Service => "service",
    }
}

pub(super) const AUTH: Item = Item {
    name: "upstream.auth",
    kind: Kind::OneOf(&["relay", "service"]),
    default: "relay",
    summary: "who decides what a client may do: Kafka, or this deployment's own users and ACLs",
    details: "With `relay`, a SASL listener passes each login on to Kafka, and the client has the rights that it has there. \
              `service` is for identities that cannot be relayed, such as client certificates; it needs authorizer.class.name.",
    set: |settings, item, texts| {
        item.choose(texts, &[Auth::Relay, Auth::Service], auth_name)
            .map(|auth| settings.upstream.auth = auth)
    },
    get: |settings| auth_name(&settings.upstream.auth).to_owned(),
    ..NAME
};

fn scram_writes_name(is_on: &bool) -> &'static str {
    if *is_on { "service" } else { "deny" }
}

pub(super) const SCRAM_WRITES: Item = Item {
    name: "upstream.scram.writes",
    kind: Kind::OneOf(&["deny", "service"]),
    default: "deny",
    summary: "whether the service account writes for clients whose SCRAM login is relayed",
    details: "A node cannot repeat a SCRAM login at each leader. With `service` it checks the client's permissions in Kafka, and \
              writes as the service account, which then needs Write. Kafka's audit log and user quotas see that account.",
    set: |settings, item, texts| {
        item.choose(texts, &[false, true], scram_writes_name)
            .map(|is_on| settings.upstream.writes_for_scram = is_on)
    },
    get: |settings| scram_writes_name(&settings.upstream.writes_for_scram).to_owned(),
    ..NAME
};

pub(super) const SHARDS: Item = Item {
    name: "upstream.shards",
    kind: Kind::Count(1, 256),
    default: "1",
    summary: "a fixed number of shards with ports of their own, instead of automatic placement",
    details: "Leave it unset: the nodes then share topics and groups at one address. If it is set, even to 1, shard N is every \
              Kafka and HTTP port plus N, and a group uses the shard of its bootstrap port. The state topic needs a partition for each.",
    set: |settings, item, texts| {
        settings.upstream.spreads = false;
        item.count(texts)
            .map(|count| settings.upstream.shards = count as u16)
    },
    get: |settings| settings.upstream.shards.to_string(),
    ..NAME
};

pub(super) const SPREAD_DELAY: Item = Item {
    name: "upstream.spread.delay.ms",
    kind: Kind::DurationMs(0, 2_592_000_000),
    default: "10min",
    summary: "how long after an upgrade the nodes wait before they share the work",
    details: "Until then one node serves everything, and a node with upstream.shards can still return. The time counts \
              from when the owner last saw such a node, or else from its start. A new deployment does not wait.",
    set: |settings, item, texts| {
        item.duration(texts)
            .map(|time| settings.upstream.spread_delay = time)
    },
    get: |settings| format_duration_ms(settings.upstream.spread_delay.as_millis() as u64),
    ..NAME
};

pub(super) const CACHE: Item = Item {
    name: "upstream.cache.bytes",
    kind: Kind::SizeBytes(16 << 20, 1 << 40),
    default: "1GiB",
    summary: "memory for batches that were read from Kafka",
    details: "It is used only as records are read. With upstream.shards it is divided evenly among the shards.",
    set: |settings, item, texts| {
        item.memory(texts)
            .map(|bytes| settings.upstream.cache_bytes = bytes)
    },
    get: |settings| format_size_bytes(settings.upstream.cache_bytes as u64),
    ..NAME
};

pub(super) const DISK: Item = Item {
    name: "upstream.cache.disk.bytes",
    kind: Kind::SizeBytes(0, 1 << 40),
    default: "8GiB",
    summary: "disk space in `data` for records of split partitions that memory has no room for",
    details: "A quarter is for Kafka's batches, and the rest for the spill, up to slice.spill.bytes. At most half of the \
              free space is used, in files that end with the process. 0 turns it off.",
    set: |settings, item, texts| item.size(texts).map(|bytes| settings.upstream.disk_bytes = bytes),
    get: |settings| format_size_bytes(settings.upstream.disk_bytes),
    ..NAME
};

pub(super) const RATE: Item = Item {
    name: "upstream.read.bytes.per.second",
    kind: Kind::SizeBytes(0, 1 << 40),
    default: "0",
    summary: "most that one shard reads from Kafka; 0 is no limit",
    details: "Kafka's own quotas for the service account are obeyed too.",
    set: |settings, item, texts| {
        item.size(texts)
            .map(|bytes| settings.upstream.bytes_per_second = bytes)
    },
    get: |settings| format_size_bytes(settings.upstream.bytes_per_second),
    ..NAME
};

pub(super) const RACK: Item = Item {
    name: "upstream.rack",
    default: "none",
    summary: "the node's zone; it reads from the replicas that Kafka prefers for this rack",
    details: "Without it, client.rack in upstream.config applies. Kafka needs broker.rack and replica.selector.class.",
    set: |settings, item, texts| {
        let rack = item.one(texts)?;
        settings.upstream.rack = (rack != "none").then(|| rack.to_owned());
        Ok(())
    },
    get: |settings| settings.upstream.rack.as_deref().unwrap_or("none").to_owned(),
    ..NAME
};

pub(super) const START_WAIT: Item = Item {
    name: "upstream.start.wait",
    kind: Kind::Bool,
    default: "false",
    summary: "whether a node that cannot reach Kafka at its start waits, instead of exiting",
    details: "Meanwhile /healthz responds with 200 and /readyz with 503. A failed login, a rejected certificate or a Kafka \
              that is too old still ends the start. The Helm chart sets it.",
    set: |settings, item, texts| {
        item.boolean(texts)
            .map(|waits| settings.upstream.waits_for_kafka = waits)
    },
    get: |settings| settings.upstream.waits_for_kafka.to_string(),
    ..NAME
};
