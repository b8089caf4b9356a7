"""Selects a client by a parameter."""

import unittest

from fencepost_worker import choose

CHOICES = {"early": 1, "late": 2}


class Choose(unittest.TestCase):
    def test_a_parameter_selects_its_choice_or_the_default(self):
        for params, expected in [({"bug": "late"}, 2), ({"bug": ""}, 0), ({}, 0)]:
            self.assertEqual(choose(params, "bug", CHOICES, 0), expected)

    def test_any_other_value_is_refused_with_the_choices(self):
        for value in ["lat", 7, ["late"]]:
            with self.subTest(value), self.assertRaisesRegex(ValueError, "unknown bug .*; use one of early, late"):
                choose({"bug": value}, "bug", CHOICES, 0)
