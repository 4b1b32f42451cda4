//! Keeps the back ends behind their seam, and the rules that the simulator must run out of the server and the
//! simulator themselves (see ARCHITECTURE.md).

/// Code that some files must not have. Paths are prefixes below `crates/`.
struct Rule {
    within: &'static [&'static str],
    except: &'static [&'static str],
    /// One that ends in a letter matches only at the end of a name.
    patterns: &'static [&'static str],
    advice: &'static str,
}

const RULES: &[Rule] = &[
    Rule {
        within: &["server/src/"],
        except: &[
            "server/src/backend/",
            "server/src/settings/",
            "server/src/upstream.rs",
        ],
        patterns: &[".upstream", "upstream::", "is_upstream"],
        advice: "only its back end knows upstream mode; add a method to `Backend`",
    },
    Rule {
        within: &["server/src/"],
        except: &["server/src/backend/embedded/"],
        patterns: &[
            "&Store",
            "<Store",
            " Store::",
            "store::Store",
            ".store()",
            "broker.store",
            "self.store",
        ],
        advice: "only the embedded back end has a store; ask `Backend`",
    },
    Rule {
        within: &["server/src/"],
        except: &[],
        patterns: &["SimDisk"],
        advice: "the server opens no simulated disk; an engine needs only an `Appender`",
    },
    Rule {
        within: &["server/src/", "sim/src/"],
        except: &["sim/src/broker/intruder.rs"],
        patterns: &[".note_searches(", ".is_enough(", "has_lost_slice"],
        advice: "the Fetch loop is the engine's; drive `fetch::progress`",
    },
    Rule {
        within: &["server/src/", "sim/src/"],
        except: &[],
        patterns: &["Kind::Release", "Kind::Snapshot", ".claim("],
        advice: "only `anabranch_upstream::shard` claims, snapshots and releases a shard",
    },
    Rule {
        within: &["server/src/backend/"],
        except: &[],
        patterns: &["Cursor::Plain", "Cursor::Divided", "SliceOffset"],
        advice: "the simulator does not run this file; put rules about cursors into the coordinator or the shard",
    },
    Rule {
        within: &["upstream/src/shard/"],
        except: &[],
        patterns: &[
            "::now",
            ".elapsed()",
            "sleep",
            "sleep_until",
            "time::timeout",
            "timeout_at",
            "tokio::spawn",
        ],
        advice: "the simulator cannot replay this; use the shard's `Runtime`",
    },
];

fn has(code: &str, pattern: &str) -> bool {
    let is_in_name = |c: char| c.is_alphanumeric() || c == '_';
    let mut rests = code.split(pattern).skip(1);
    rests.any(|rest| !pattern.ends_with(is_in_name) || !rest.starts_with(is_in_name))
}

/// Returns one message for each line of a Rust file and each rule that the line breaks.
pub(super) fn faults(file: &str, text: &str) -> Vec<String> {
    let path = file.strip_prefix("crates/").unwrap_or_default();
    let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| path.starts_with(prefix));
    let mut faults = Vec::new();
    for rule in RULES
        .iter()
        .filter(|rule| is_in(rule.within) && !is_in(rule.except))
    {
        for (line, number) in text.lines().zip(1..) {
            let code = line.split("//").next().unwrap_or_default();
            // An entry of a group's history is no entry of a shard's journal.
            let code = &code.replace("EventKind::Release", "");
            if let Some(pattern) = rule.patterns.iter().find(|pattern| has(code, pattern)) {
                faults.push(format!("{file}:{number}: `{pattern}`: {}", rule.advice));
            }
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_a_fault_only_outside_its_place() {
        for (line, wrong, right) in [
            (
                "broker.upstream.is_some()",
                "server/src/api",
                "server/src/settings",
            ),
            (
                "use anabranch_upstream::logs;",
                "server/src/admin",
                "server/src/backend",
            ),
            (
                "fn size(store: &Store)",
                "server/src/backend/upstream",
                "server/src/backend/embedded",
            ),
            ("SimDisk::new(0)", "server/src/backend", "server/tests"),
            ("fetch.is_enough(&reads)", "sim/src", "engine/src"),
            (
                "append(Kind::Release, EventKind::Release)",
                "server/src",
                "upstream/src/shard",
            ),
            ("follower.claim(id)", "sim/src", "upstream/src/shard"),
            ("Cursor::Divided(_)", "server/src/backend", "upstream/src/shard"),
            ("Instant::now()", "upstream/src/shard", "server/src/backend"),
        ] {
            let count = |directory| faults(&format!("crates/{directory}/a.rs"), line).len();
            assert_eq!((count(wrong), count(right)), (1, 0), "{line}");
        }
    }

    #[test]
    fn comments_and_longer_names_are_allowed() {
        let text = "// broker.store\nself.stored; node.upstream_id; flag.store(true, order); Failed::Store; EventKind::Release";
        assert_eq!(faults("crates/server/src/api/a.rs", text), [""; 0]);
    }
}
