"""What the runner makes of a driver's answers. Run: python3 -m unittest discover compat/tests"""

import os
import sys
import unittest
from unittest import mock

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

from runner.context import Consumer
from runner.errors import ClientError


class Take(unittest.TestCase):
    def test_records_that_come_with_an_error_are_handed_out_after_it(self):
        record = {"topic": "t", "partition": 2, "offset": 8, "key": None, "value": None, "headers": [], "timestamp": 0}
        nothing = {"records": [], "assignment": [["t", 2]]}
        driver = mock.Mock()
        driver.call.side_effect = [{}, {**nothing, "records": [record], "error": {"name": "Error", "message": "EOF"}}, nothing]
        consumer = Consumer(mock.Mock(), driver, "m")
        self.assertRaises(ClientError, consumer.take)
        self.assertEqual(consumer.position, {})
        self.assertEqual([record.offset for record in consumer.take()], [8])
        self.assertEqual(consumer.position, {("t", 2): 9})
        self.assertEqual(consumer.take(), [])
