//! The files of the self-test's repository.

/// The tool that must fail, a file's path and text, and a part of the expected message.
pub(super) type Failure = (&'static str, &'static str, &'static str, &'static str);

/// Copied from this repository.
pub(super) const MANIFESTS: &[&str] = &[
    ".gitignore",
    "compat/clients/go/go.mod",
    "compat/clients/go/go.sum",
    "compat/clients/java/driver-pom.xml",
    "compat/clients/node/package-lock.json",
    "compat/clients/node/package.json",
    "compat/clients/python/requirements.txt",
    "console/package-lock.json",
    "console/package.json",
];

// Each of these has a finding for every tool of its language.
const PYTHON: &str = "import os\ndef untyped( x ):\n  return x\n";
const JAVASCRIPT: &str = "export function untyped(x) { const unused = 1; return x; }\n";
const SHELL: &str = "#!/bin/sh\nname=$1\necho $name\n";

/// An old file, and where it is moved to.
pub(super) const MOVED: (&str, &str) = ("deploy/before.sh", "deploy/after.sh");

/// Files with findings that must be ignored.
pub(super) const OLD: &[(&str, &str)] = &[
    ("compat/runner/__init__.py", PYTHON),
    ("compat/runner/old.py", PYTHON),
    ("compat/clients/python/old.py", PYTHON),
    ("console/page/old.js", JAVASCRIPT),
    ("compat/clients/node/old.mjs", JAVASCRIPT),
    (
        "compat/clients/go/old.go",
        "package main\nimport \"fmt\"\nfunc main() { fmt.Printf(\"%d\", \"text\"); good() }\n",
    ),
    (
        "compat/clients/java/src/Old.java",
        "class Old { static int size() { return new java.util.ArrayList().size(); } Good good; }\n",
    ),
    ("deploy/old.sh", SHELL),
    (MOVED.0, "#!/bin/sh\necho $1\n"),
];

/// New files that must pass.
pub(super) const GOOD: &[(&str, &str)] = &[
    (
        "compat/runner/good.py",
        "from .old import untyped\n\n\n@untyped\ndef typed(x: int) -> int:\n    return untyped(x)\n",
    ),
    (
        "compat/clients/python/good.py",
        r#"import aiokafka
import confluent_kafka
import kafka
from kafka.admin import NewTopic

from old import untyped


class Listener(kafka.ConsumerRebalanceListener):
    def clients(self) -> tuple[aiokafka.AIOKafkaProducer, confluent_kafka.Producer]:
        return aiokafka.AIOKafkaProducer(), confluent_kafka.Producer(untyped(NewTopic))
"#,
    ),
    ("compat/tests/test_good.py", "def untyped(x):\n    return x\n"),
    (
        "console/page/good.js",
        r#"import { untyped } from "./old.js";
/** @param {string} id */
export const find = (id) => untyped([...document.querySelectorAll(id)]);
"#,
    ),
    (
        "console/test/good.test.js",
        "export const untyped = (name) => process.env[name];\n",
    ),
    (
        "compat/clients/node/good.mjs",
        r#"import { readFileSync } from "node:fs";
import { Producer } from "@platformatic/kafka";
import kafkajs from "kafkajs";
import { untyped } from "./old.mjs";
export const kafka = new kafkajs.Kafka({ brokers: [readFileSync(process.argv[2], "utf8")] });
export const producer = new Producer(untyped({}));
"#,
    ),
    (
        "deploy/good.cjs",
        "module.exports = require(\"node:path\").join(__dirname);\n",
    ),
    (
        "deploy/good-node",
        "#!/usr/bin/env node\nconsole.log(process.pid);\n",
    ),
    (
        "compat/clients/go/good.go",
        "package main\n\nimport \"github.com/twmb/franz-go/pkg/kbin\"\n\n\
         func good() []byte { return kbin.AppendBool(nil, true) }\n",
    ),
    (
        "compat/clients/java/src/Good.java",
        "class Good { Object partition = new org.apache.kafka.common.TopicPartition(\"t\", Old.size()); }\n",
    ),
    (
        "compat/clients/java/own/pom.xml",
        "<project><modelVersion>4.0.0</modelVersion>\
         <groupId>test</groupId><artifactId>own</artifactId><version>1</version>\
         <dependencies><dependency>\
         <groupId>org.slf4j</groupId><artifactId>slf4j-nop</artifactId><version>1.7.36</version>\
         </dependency></dependencies></project>\n",
    ),
    (
        "compat/clients/java/own/src/main/java/own/Good.java",
        "package own;\nclass Good { org.slf4j.impl.StaticLoggerBinder binder; }\n",
    ),
    (
        "deploy/good-shell",
        "#!/usr/bin/env bash\n. ./old.sh\necho \"$name\"\n",
    ),
    // Git ignores this directory.
    ("data/ignored.py", PYTHON),
];

/// The files that each tool checks among [`GOOD`] and `lint/eslint.config.mjs`.
pub(super) const GOOD_COUNTS: &[(&str, usize)] = &[
    ("ruff check", 3),
    ("ruff format", 3),
    ("mypy", 2),
    ("eslint", 6),
    ("tsc", 5),
    ("gofmt", 1),
    ("go vet", 1),
    ("javac", 2),
    ("shellcheck", 1),
];

const GO: &str = "package main\nimport \"fmt\"\nfunc bad() { fmt.Printf(\"%d\", \"text\") }\n";
const GO_EXCLUDED: &str = "//go:build ignore\n\npackage main\n\nfunc main() {\n\tx := 1\n\tx = x\n}\n";
const JAVA: &str = "class Bad { static int size() { return new java.util.ArrayList().size(); } }\n";

/// New files with findings.
#[rustfmt::skip]
pub(super) const BAD: &[Failure] = &[
    ("ruff check", "compat/runner/bad.py", PYTHON, "F401"),
    ("ruff format", "compat/runner/bad.py", PYTHON, "+def untyped(x):"),
    ("mypy", "compat/runner/bad.py", PYTHON, "no-untyped-def"),
    ("ruff check", "compat/tests/test_bad.py", PYTHON, "F401"),
    ("mypy", "deploy/bad-python", "#!/usr/bin/env python3\nx: int = \"\"\n", "[assignment]"),
    ("mypy", "compat/clients/python/bad.py", "from confluent_kafka import Absent\n", "attr-defined"),
    ("eslint", "console/page/bad.js", JAVASCRIPT, "no-unused-vars"),
    ("tsc", "console/page/bad.js", JAVASCRIPT, "TS7006"),
    ("eslint", "console/page/node.js", "process.exit();\n", "'process' is not defined"),
    ("tsc", "console/page/node.js", "process.exit();\n", "Cannot find name 'process'"),
    ("eslint", "console/test/bad.test.js", "document.close();\n", "'document' is not defined"),
    ("tsc", "compat/clients/node/bad.mjs", "import k from 'kafkajs';\nnew k.Kafka(1);\n", "KafkaConfig"),
    ("gofmt", "compat/clients/go/bad.go", GO, "+++ "),
    ("go vet", "compat/clients/go/bad.go", GO, "wrong type"),
    ("go vet", "compat/clients/go/bad_test.go", "package main\n\nfunc f(x int) { x = x }\n", "self-assignment"),
    ("go vet", "compat/clients/go/excluded.go", GO_EXCLUDED, "self-assignment"),
    ("go vet", "deploy/no_module.go", GO, "wrong type"),
    ("javac", "compat/clients/java/src/Bad.java", JAVA, "[rawtypes]"),
    ("javac", "deploy/NoPom.java", JAVA, "[rawtypes]"),
    ("shellcheck", "deploy/bad.sh", "#!/bin/sh\necho $2\n", "SC2086"),
    ("shellcheck", "deploy/copy-of-old", SHELL, "SC2086"),
];

/// Changes that keep a tool from checking the good files. Old files are not exempt from these.
#[rustfmt::skip]
pub(super) const BROKEN: &[Failure] = &[
    ("mypy", "compat/runner/old.py", "def (\n", "[syntax]"),
    ("mypy", "compat/clients/python/good.py", "import absent\n", "import-not-found"),
    ("tsc", "console/page/old.js", "export function (\n", "error TS1"),
    ("tsc", "compat/clients/node/good.mjs", "export { x } from 'absent';\n", "Cannot find module"),
    ("go vet", "compat/clients/go/old.go", "package main\n\nfunc main() { absent() }\n", "undefined: absent"),
    ("javac", "compat/clients/java/src/Old.java", "class Old { Absent absent; }\n", "cannot find symbol"),
    ("javac", "compat/clients/java/own/pom.xml", "<project>\n", "cannot install"),
];
