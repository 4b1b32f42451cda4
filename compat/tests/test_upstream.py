"""The instruments of a fault run. Run: python3 -m unittest discover compat/tests"""

import os
import socket
import sys
import unittest

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner.cluster import HOST
from runner.link import Link
from runner.node import PORTS
from runner.rounds import longest_pause


class Instruments(unittest.TestCase):
    def test_a_cut_link_holds_bytes_back_in_both_directions_and_loses_none(self) -> None:
        with socket.create_server((HOST, 0)) as server:
            port = PORTS.take()
            link = Link([port], [server.getsockname()[1]])
            self.addCleanup(link.close)
            with socket.create_connection((HOST, port)) as near, server.accept()[0] as far:
                link.cut()
                for sender, receiver in ((near, far), (far, near)):
                    sender.sendall(b"x")
                    receiver.settimeout(0.1)
                    self.assertRaises(TimeoutError, receiver.recv, 1)
                link.mend()
                for receiver in (near, far):
                    receiver.settimeout(60)
                    self.assertEqual(receiver.recv(1), b"x")

    def test_a_pause_counts_from_the_fault_and_a_late_commit_does_not_end_it(self) -> None:
        second = 1_000_000
        self.assertEqual(longest_pause([0, 12 * second, 13 * second], 10 * second), 2)
        self.assertEqual(longest_pause([10 * second + 1, 17 * second + 1], 10 * second), 7)
