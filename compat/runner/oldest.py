"""The oldest version of each library that the docs claim, and the scenarios that a full run has for them."""

JAVA_VERSIONS = ("2.8.2", "4.0.1")
# The Go driver without the admin calls, most of which the oldest versions lack.
GO_SOURCES = (
    "base.go",
    "franz.go",
    "franz_transactions.go",
    "main.go",
    "sarama.go",
    "segmentio.go",
    "work.go",
)

# Reading and writing, finding offsets, each kind of group, and the life of a split.
SCENARIOS = (
    "records-none",
    "records-gzip",
    "offsets-start",
    "offsets-by-time",
    "group-eager",
    "group-cooperative",
    "group-kip848",
    "group-recognised",
    "group-uncommitted",
    "elastic-split",
    "elastic-split-cooperative",
    "elastic-split-kip848",
    "elastic-steal",
    "elastic-death",
)
# kafka-python 3.0.0 stops reading the partitions that it keeps in an eager rebalance, on Kafka too.
SCENARIOS_WITHOUT_EAGER = (
    "records-none",
    "records-gzip",
    "offsets-start",
    "offsets-by-time",
    "group-cooperative",
    "group-recognised",
    "elastic-split-cooperative",
    "elastic-death-cooperative",
)
