"""The pairs that CI runs. Run: python3 -m unittest discover compat/tests"""

import os
import subprocess
import sys
import unittest

COMPAT = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))


def listed(*arguments, hash_seed="0"):
    """Returns the (client, scenario) names that the runner selects for these arguments."""
    command = [sys.executable, os.path.join(COMPAT, "run.py"), "--list", *arguments]
    output = subprocess.check_output(command, text=True, env={**os.environ, "PYTHONHASHSEED": hash_seed})
    return [tuple(line.split()[:2]) for line in output.splitlines()]


class Sample(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        sys.path.insert(0, COMPAT)
        from runner import clients, sample, scenarios

        cls.core, cls.clients = (
            sample.CORE,
            [client for client in clients.CLIENTS_TABLE if client.only is None],
        )
        cls.oldest = [client for client in clients.CLIENTS_TABLE if client.only is not None]
        needs = {scenario.name: scenario.needs for scenario in scenarios.ALL}
        cls.matrix, cls.sample = listed(), listed("--sample")
        cls.applicable = {pair for pair in cls.matrix if all(map(clients.named(pair[0]).can, needs[pair[1]]))}
        cls.scenarios = set(needs)

    def test_every_scenario_runs_with_a_client(self):
        left_out = self.scenarios - {scenario for _, scenario in self.sample}
        slow = ("framework-", "upstream-", "drill-", "elastic-drill")
        self.assertEqual([name for name in left_out if not name.startswith(slow)], [])

    def test_only_the_target_upstream_has_its_scenarios_and_all_pairs_of_its_sample_exist(self):
        from runner import upstream

        own = {name for name in self.scenarios if name.startswith(upstream.PREFIX)}
        self.assertEqual(own, {name for _, name in set(listed("--target", "upstream")) - set(self.matrix)})
        self.assertFalse(own & {name for _, name in self.matrix})
        self.assertCountEqual(listed("--target", "upstream", "--sample"), upstream.SAMPLE)

    def test_the_gate_has_java_and_librdkafka_on_both_back_ends(self):
        from runner import sample, upstream

        self.assertCountEqual(listed("--gate"), sample.GATE)
        self.assertCountEqual(listed("--gate", "--target", "upstream"), upstream.GATE)
        for gate in (sample.GATE, upstream.GATE):
            splitting = {client for client, scenario in gate if scenario == "elastic-split"}
            self.assertEqual(splitting, {"java-4.4", "librdkafka"})

    def test_every_client_runs(self):
        left_out = {client.name for client in self.clients} - {client for client, _ in self.sample}
        self.assertLessEqual(left_out, {client.name for client in self.clients if client.kind == "framework"})

    def test_two_frameworks_run_and_the_whole_matrix_has_every_row(self):
        from runner import frameworks

        rows = {(row.framework, row.scenario) for row in frameworks.ROWS}
        self.assertLessEqual(rows, set(self.matrix))
        self.assertEqual(
            rows & set(self.sample), {(name, "framework-listener") for name in ("faststream", "nestjs")}
        )

    def test_every_client_runs_each_core_scenario_that_it_is_able_to(self):
        self.assertLessEqual(set(self.core), self.scenarios)
        current = {client.name for client in self.clients}
        self.assertLessEqual(
            {pair for pair in self.applicable if pair[0] in current and pair[1] in self.core},
            set(self.sample),
        )

    def test_only_the_whole_matrix_has_the_oldest_versions_with_all_their_scenarios(self):
        pairs = {(client.name, scenario) for client in self.oldest for scenario in client.only}
        self.assertIn(("kafka-python-3-oldest", "offsets-start"), pairs)
        self.assertLessEqual(pairs, set(self.matrix))
        self.assertEqual(pairs & {*self.sample, *listed("--short")}, set())

    def test_no_pair_is_skipped_as_not_applicable(self):
        self.assertLessEqual(set(self.sample), self.applicable)

    def test_every_run_selects_the_same_pairs(self):
        self.assertEqual(listed("--sample", hash_seed="1"), self.sample)

    def test_a_filter_narrows_the_sample_and_adds_no_pair(self):
        self.assertEqual(
            listed("--sample", "--client", "sarama"), [pair for pair in self.sample if pair[0] == "sarama"]
        )
